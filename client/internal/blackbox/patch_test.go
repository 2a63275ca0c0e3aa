package blackbox

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/trivettest"
)

func TestPatchReportsReplayedAfterALostResponseLikePut(t *testing.T) {
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		c := cluster.Client()
		cluster.Fail(trivettest.AnyMember, trivettest.LoseAnswer())
		put, err := c.Put(t.Context(), "doc", []byte(`{"a":1}`))
		require.NoError(t, err)
		require.True(t, put.Replayed)

		cluster.Fail(trivettest.AnyMember, trivettest.LoseAnswer())
		patched, err := c.Patch(t.Context(), "doc", []byte(`{"a":2}`))
		require.NoError(t, err)
		require.True(t, patched.Replayed)
		require.EqualValues(t, 2, patched.Version)
	})
}
