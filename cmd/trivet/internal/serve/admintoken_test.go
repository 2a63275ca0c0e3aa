package serve

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// trivet token reset ends when the node has taken up the token, and does not wait for ever for one that does
// not run.
func TestAwaitAdopted(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, resetFile)
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	synctest.Test(t, func(t *testing.T) {
		require.False(t, AwaitAdopted(t.Context(), dir))
		time.AfterFunc(time.Second, func() { os.Remove(file) })
		require.True(t, AwaitAdopted(t.Context(), dir))
	})
}
