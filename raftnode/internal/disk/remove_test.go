package disk

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestShrinkerFreesSpaceGradually(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		size := func(f *os.File) int64 {
			info, err := f.Stat()
			require.NoError(t, err)
			return info.Size()
		}
		path := filepath.Join(t.TempDir(), "segment")
		require.NoError(t, os.WriteFile(path, make([]byte, 3*shrinkStep), 0o600))
		file, err := OpenToRemove(path)
		require.NoError(t, err)
		same, err := os.Open(path)
		require.NoError(t, err)
		defer same.Close()
		require.NoError(t, os.Remove(path))

		var s Shrinker
		s.Shrink(file)
		synctest.Wait()
		require.EqualValues(t, 2*shrinkStep, size(same))
		require.True(t, s.Busy())
		s.Close()
		require.False(t, s.Busy())
		require.EqualValues(t, 2*shrinkStep, size(same), "the system gives the rest back")
		require.ErrorIs(t, file.Close(), os.ErrClosed)

	})
}

func TestShrinkerDoesNotTruncateAFileThatIsStillLinked(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a")
	file, err := os.Create(path)
	require.NoError(t, err)
	require.NoError(t, file.Truncate(3*shrinkStep))
	require.NoError(t, os.Rename(path, path+"b")) // as a snapshot is, once it is whole
	new(Shrinker).shrink(file)
	info, err := os.Stat(path + "b")
	require.NoError(t, err)
	require.EqualValues(t, 3*shrinkStep, info.Size())
}
