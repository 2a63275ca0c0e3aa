//go:build unix

package atomicfile

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// contents returns the files in dir by name, with "temp" as the name of a temporary file.
func contents(t *testing.T, dir string) map[string]string {
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	files := map[string]string{}
	for _, e := range entries {
		name := e.Name()
		data, err := os.ReadFile(filepath.Join(dir, name))
		require.NoError(t, err)
		if IsTemp(name) {
			name = "temp"
		}
		files[name] = string(data)
	}
	return files
}

func replace[T any](t *testing.T, variable *T, value T) {
	original := *variable
	*variable = value
	t.Cleanup(func() { *variable = original })
}

func TestFileIsSyncedBeforeTheRenameAndDirectoryAfter(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, Write(dir+"/f", []byte("old"), Options{}))
	var atFileSync, atDirSync map[string]string
	replace(t, &fsync, func(f *os.File) error {
		if f.Name() == dir {
			atDirSync = contents(t, dir)
		} else {
			atFileSync = contents(t, dir)
		}
		return nil
	})
	require.NoError(t, Write(dir+"/f", []byte("new"), Options{Mode: 0o664}))
	require.Equal(t, map[string]string{"f": "old", "temp": "new"}, atFileSync)
	require.Equal(t, map[string]string{"f": "new"}, atDirSync)
	info, err := os.Stat(dir + "/f")
	require.NoError(t, err)
	require.EqualValues(t, 0o664, info.Mode())
}

func TestFailedWriteChangesNothing(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, Write(dir+"/f", []byte("old"), Options{}))
	require.Equal(t, io.EOF, WriteFunc(dir+"/f", Options{}, func(*os.File) error { return io.EOF }))
	require.ErrorIs(t, Write(dir+"/missing/f", nil, Options{}), fs.ErrNotExist)
	replace(t, &fsync, func(*os.File) error { return syscall.EIO })
	require.ErrorIs(t, Write(dir+"/f", []byte("new"), Options{}), syscall.EIO)
	require.Equal(t, map[string]string{"f": "old"}, contents(t, dir))
}

func TestExclusiveWriteNeverReplacesAnExistingFile(t *testing.T) {
	noHardLinks := func(_, _ string) error { return syscall.EPERM }
	for _, linkFunc := range []func(_, _ string) error{os.Link, noHardLinks} {
		replace(t, &link, linkFunc)
		dir, opts := t.TempDir(), Options{Exclusive: true, TempDir: t.TempDir()}
		require.NoError(t, Write(dir+"/f", []byte("first"), opts))
		require.ErrorIs(t, Write(dir+"/f", []byte("second"), opts), fs.ErrExist)
		require.Equal(t, map[string]string{"f": "first"}, contents(t, dir))
		require.Empty(t, contents(t, opts.TempDir))
	}
}

func TestMkdirAllSyncsParents(t *testing.T) {
	dir := t.TempDir()
	var synced []string
	replace(t, &fsync, func(f *os.File) error {
		synced = append(synced, f.Name())
		return syscall.EINVAL // directory sync is not supported
	})
	require.NoError(t, MkdirAll(dir+"/a/b/", 0o700))
	require.Equal(t, []string{dir, dir + "/a"}, synced)
	replace(t, &fsync, func(*os.File) error { return syscall.EIO })
	require.ErrorIs(t, MkdirAll(dir+"/c", 0o700), syscall.EIO)
}

func TestOnlyStaleTempsAreRemoved(t *testing.T) {
	dir := t.TempDir()
	for name, age := range map[string]time.Duration{".a.1.part": 0, ".b.2.part": 2 * staleAfter, "c": 2 * staleAfter, ".d.iso.part": 2 * staleAfter} {
		path := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(path, []byte(name), 0o600))
		require.NoError(t, os.Chtimes(path, time.Time{}, time.Now().Add(-age)))
	}
	RemoveStaleTemps(dir)
	require.Equal(t, map[string]string{"temp": ".a.1.part", "c": "c", ".d.iso.part": ".d.iso.part"}, contents(t, dir))
}
