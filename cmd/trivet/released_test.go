package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestReleasedExamples runs a release's CLI scripts and documentation examples against another binary.
// tools/scripts/compat/examples overlays this file on the release's source, so TestScripts and TestPages are
// the release's own, as are the Go client and the example service that they use. The file must
// therefore use nothing else from this package.
func TestReleasedExamples(t *testing.T) {
	binary, checkout := os.Getenv("COMPAT_BINARY"), os.Getenv("COMPAT_CHECKOUT")
	if binary == "" {
		t.Skip("needs COMPAT_BINARY; run make compat")
	}

	// TestMain has put the release's own CLI first in PATH. Replacing it leaves no way to reach it.
	installed, err := exec.LookPath("trivet")
	require.NoError(t, err)
	require.Equal(t, filepath.SplitList(os.Getenv("PATH"))[0], filepath.Dir(installed))
	require.NoError(t, os.Remove(installed))
	// Like the CLI that it replaces, it serves no etcd API by default, since all clusters would want the same ports.
	wrapper := "#!/usr/bin/env bash\nTRIVET_ETCD_PORT=${TRIVET_ETCD_PORT:-0} exec -a trivet '" + strings.ReplaceAll(binary, "'", `'\''`) + "' \"$@\"\n"
	require.NoError(t, os.WriteFile(installed, []byte(wrapper), 0o755))

	// t.Chdir does not allow parallel subtests.
	require.NoError(t, os.Chdir(filepath.Join(checkout, "cmd", "trivet")))

	run := func(name string, test func(*testing.T)) {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if t.Skipped() {
					t.Error("skipped, so nothing was checked")
				}
			}()
			test(t)
		})
	}
	run("scripts", TestScripts)
	run("pages", TestPages)
}
