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

// Each turn has a client of its own.
func TestFloorServesOneClientAfterTheOther(t *testing.T) {
	for _, f := range []Floor{{Copies: 1}, {Copies: 3}, {Copies: 3, Raft: true}} {
		t.Run(f.Name(), func(t *testing.T) { testFloor(t, f) })
	}
}

func testFloor(t *testing.T, f Floor) {
	env := testEnv(t)
	c, err := f.Start(t.Context(), env)
	if err != nil && strings.Contains(err.Error(), floor.ErrNoDisk.Error()) {
		t.Skip(err)
	}
	require.NoError(t, err)
	defer c.Close()
	require.NoError(t, FirstRead(t.Context(), c, "go", 0, 5))

	for key := range 2 {
		client, err := c.Open(t.Context(), "go", Options{})
		require.NoError(t, err)
		caller, err := client.Caller(0)
		require.NoError(t, err)
		require.NoError(t, caller.Put(t.Context(), key, []byte("value")))
		require.NoError(t, client.Close())
		copies := 0
		for _, name := range []string{"n1", "n2", "n3"}[:f.Copies] {
			content, err := os.ReadFile(filepath.Join(env.Dir, name))
			require.NoError(t, err)
			copies += bytes.Count(content, []byte(load.Key(key)+"value"))
		}
		require.GreaterOrEqual(t, copies, f.Copies/2+1)
	}
}
