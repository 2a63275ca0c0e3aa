package systems

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/bench/internal/floor"
	"trivet/bench/internal/load"
)

// Each turn has a caller of its own.
func TestFloorServesOneCallerAfterTheOther(t *testing.T) {
	env := testEnv(t)
	c, err := Floor{Copies: 3}.Start(t.Context(), env)
	if err != nil && strings.Contains(err.Error(), floor.ErrNoDisk.Error()) {
		t.Skip(err)
	}
	require.NoError(t, err)
	defer c.Close()
	require.NoError(t, FirstRead(t.Context(), c, "go", 0, 5))
	client, err := c.Open(t.Context(), "go", Options{})
	require.NoError(t, err)
	_, err = client.Caller(1)
	require.ErrorIs(t, err, ErrFloorRow)

	for key := range 2 {
		caller, err := client.Caller(0)
		require.NoError(t, err)
		require.NoError(t, caller.Put(t.Context(), key, []byte("value")))
		require.NoError(t, caller.Close())
		copies := 0
		for _, name := range []string{"n1", "n2", "n3"} {
			content, err := os.ReadFile(filepath.Join(env.Dir, name))
			require.NoError(t, err)
			copies += bytes.Count(content, []byte(load.Key(key)+"value"))
		}
		require.GreaterOrEqual(t, copies, 2)
	}
}
