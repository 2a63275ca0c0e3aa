package raftnode

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDirectIOCanBeToggledBetweenStarts(t *testing.T) {
	dir := written(t, 5, nil)
	var revision uint64
	for i, disabled := range []bool{true, false, true} {
		n, err := openAlone(t, dir, func(c *Config) { c.DisableDirectIO = disabled })
		require.NoError(t, err)
		write(t, n, 5)
		if disabled {
			require.False(t, n.LogDirect())
		}
		if i > 0 {
			require.Equal(t, revision+5, n.store.Stats().Revision)
		}
		revision = n.store.Stats().Revision
		closeNode(t, n)
	}
}
