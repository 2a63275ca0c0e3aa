package samples

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// fakePerf records until it is interrupted, and has one sample then. Where there is a
// file named broken it fails.
const fakePerf = `#!/bin/sh
cd "$(dirname "$0")" || exit 1
if [ -e broken ]; then echo out of order >&2; exit 3; fi
case "$1 $*" in
script*) printf 'trivet \n\t1 trivet/store.(*Store).Apply\n' ;;
*true) : >perf.data ;;
*) trap 'exit 0' INT; : >perf.data; while :; do sleep 0.01; done ;;
esac
`

func TestSampler(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "perf"), []byte(fakePerf), 0o755))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	s, err := New(t.Context(), dir)
	require.NoError(t, err)
	begin := func() {
		s.Toggle()
		require.Eventually(t, func() bool {
			_, err := os.Stat(s.file)
			return err == nil
		}, 10*time.Second, time.Millisecond)
	}
	where := func(busy int, failure string) {
		t.Helper()
		w, err := s.Where()
		require.Equal(t, busy, w.Busy)
		if failure == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, failure)
		}
	}
	where(0, "") // before the first loop

	begin()
	s.Toggle()
	where(1, "")
	where(0, "") // each is told once

	begin()
	where(0, "broken off")
	begin() // and not the end of the one before
	s.Toggle()
	where(1, "")

	broken := filepath.Join(dir, "broken")
	require.NoError(t, os.WriteFile(broken, nil, 0o600))
	s.Toggle()
	_, _ = s.running.Process.Wait()
	s.Toggle()
	where(0, "perf record")
	where(0, "")
	_, err = New(t.Context(), dir)
	require.ErrorContains(t, err, "out of order")
}
