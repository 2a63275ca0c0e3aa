package blackbox

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

func TestCompactDiscardsHistoryAndSurvivesALostResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := trivettest.Start(t, trivettest.InMemory())
		c := cluster.Client()
		ctx := t.Context()
		var revisions []uint64
		for _, value := range []string{"1", "2", "3"} {
			put, err := c.Put(ctx, "k", []byte(value))
			require.NoError(t, err)
			revisions = append(revisions, put.Revision)
		}
		// The first response is lost. A retry without deduplication would find nothing to compact.
		lost := cluster.Fail(trivettest.AnyMember, trivettest.LoseAnswer(), trivettest.To("POST /v1/compact"))
		require.NoError(t, c.Compact(ctx, revisions[1]))
		<-lost
		_, err := c.Get(ctx, "k", client.AtRevision(revisions[0]))
		require.Equal(t, revisions[1], requireError(t, err, client.NotApplied, client.ErrCompacted).CompactRevision)
		item, err := c.Get(ctx, "k", client.AtRevision(revisions[1]))
		require.NoError(t, err)
		require.Equal(t, "2", string(item.Value))

		e := requireError(t, c.Compact(ctx, revisions[1]), client.NotApplied, client.ErrCompacted)
		require.Equal(t, []uint64{revisions[1], revisions[2]}, []uint64{e.CompactRevision, e.Revision})
		// This error is final: it settles the attempt whose response was lost.
		lost = cluster.Fail(trivettest.AnyMember, trivettest.LoseAnswer(), trivettest.To("POST /v1/compact"))
		requireError(t, c.Compact(ctx, revisions[2]+1), client.NotApplied, client.ErrFutureRevision)
		<-lost
		requireError(t, c.Compact(ctx, 0), client.NotApplied, client.ErrBadRequest)

		key := client.WithIdempotencyKey("compact")
		require.NoError(t, c.Compact(ctx, revisions[2], key))
		require.NoError(t, c.Compact(ctx, revisions[2], key), "the answer of the first one")
	})
}
