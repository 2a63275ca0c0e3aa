package raftnode

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// Like release 0.6 without a leader, a member that holds writes reports that in each result.
func TestSimWritesToAnIsolatedMemberThatJustStartedFailWithNoLeader(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.converge()
		s.crashAll()
		s.isolate("n1")
		ctx, cancel := within(memberTimeout / 2)
		defer cancel()
		results, err := s.start("n1").Propose(ctx, []*trivetpb.Command{put("a", "v"), put("b", "v")})
		require.NoError(s.t, err)
		require.Len(s.t, results, 2)
		for _, r := range results {
			require.Equal(s.t, trivetpb.Code_NO_LEADER, r.Problem.GetCode())
			require.Contains(s.t, r.Problem.Detail, "has just started")
			require.False(s.t, r.Problem.Unknown)
		}
	})
}
