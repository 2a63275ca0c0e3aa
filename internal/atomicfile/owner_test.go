//go:build unix

package atomicfile

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// A service can read what root writes into its directory, but gains no access through a symbolic link.
func TestFilesWrittenByRootInheritTheDirectorysOwner(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can give files away")
	}
	const service = 12345
	dir, elsewhere := t.TempDir(), filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.Chown(dir, service, service))
	require.NoError(t, os.WriteFile(elsewhere, nil, 0o600))

	require.NoError(t, Write(dir+"/one", nil, Options{InheritOwner: true}))
	require.EqualValues(t, service, userOf(t, dir+"/one"))

	below := filepath.Join(dir, "sub", "two")
	require.NoError(t, os.Mkdir(filepath.Dir(below), 0o700))
	require.NoError(t, os.WriteFile(below, nil, 0o600))
	require.NoError(t, os.Symlink(elsewhere, filepath.Join(dir, "link")))
	require.NoError(t, InheritOwnerAll(dir))
	require.EqualValues(t, service, userOf(t, filepath.Dir(below)))
	require.EqualValues(t, service, userOf(t, below))
	require.Zero(t, userOf(t, elsewhere))
}

func userOf(t *testing.T, path string) uint32 {
	info, err := os.Stat(path)
	require.NoError(t, err)
	return info.Sys().(*syscall.Stat_t).Uid
}
