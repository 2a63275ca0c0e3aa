//go:build unix

package datadir

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// Every release locks the file with flock(2), which locks of other kinds do not exclude.
func TestLockAndFlockExcludeEachOther(t *testing.T) {
	path := t.TempDir()
	dir, err := Lock(path)
	require.NoError(t, err)
	f, err := os.Open(filepath.Join(path, "LOCK"))
	require.NoError(t, err)
	defer f.Close()
	require.ErrorIs(t, syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK)

	dir.Close()
	require.NoError(t, syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB))
	_, err = Lock(path)
	require.ErrorContains(t, err, "is in use by another process")
}
