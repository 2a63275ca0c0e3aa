package raftnode

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store"
)

func TestSimAnExpensiveBatchIsSpreadOverEntriesAndAppliedOnce(t *testing.T) {
	const patches = 60
	patch := &trivetpb.Command{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Patch{Patch: &trivetpb.PatchOp{
		Key: []byte("poll"), Add: []*trivetpb.Increment{{Field: "/n", Delta: 1}},
	}}}}}
	runSim(t, 3, func(c *Config) { c.SnapshotBytes = 4 << 20 }, func(s *sim) {
		leader := s.leader()
		s.awaitLevel(leader, store.Level)
		for _, n := range []*Node{leader, s.followers()[0]} {
			require.Nil(s.t, simPut(n, "poll", `{"pad":"`+strings.Repeat("x", 100_000)+`"}`, time.Second))
			before := leader.store.Index()
			results, err := n.Propose(s.t.Context(), slices.Repeat([]*trivetpb.Command{patch}, patches))
			require.NoError(s.t, err)
			var sums []int64
			for _, r := range results {
				require.Nil(s.t, r.Problem)
				sums = append(sums, r.GetPatch().Sums...)
			}
			slices.Sort(sums)
			require.EqualValues(s.t, patches, slices.Max(sums))
			require.Len(s.t, slices.Compact(sums), patches)
			require.Greater(s.t, leader.store.Index()-before, uint64(5))
		}
		s.converge()
		require.NotZero(s.t, leader.snaps.Begun(), "a short log that is slow to replay causes a snapshot")
	})
}
