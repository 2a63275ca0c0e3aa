package raftnode

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A replacement of release 0.5 elects itself in a term that the cluster uses too, and is then upgraded. Its entries
// have the same indexes and terms as the cluster's, so Log Matching does not reveal the fork.
func TestSimASelfElectedMemberServesNoForkedDataAfterAnUpgrade(t *testing.T) {
	t.Run("same term", func(t *testing.T) { upgradeFalseLeader(t, false) })
	t.Run("later term", func(t *testing.T) { upgradeFalseLeader(t, true) })
}

func upgradeFalseLeader(t *testing.T, laterTerm bool) {
	unchecked := func(c *Config) { c.onApplied, c.onLeading = nil, nil }
	runSecuredSim(t, 1, 3, false, unchecked, func(s *securedSim) {
		n := s.replaceHalfway("n1")
		leader := s.node("n2")
		if leader == s.leader() {
			leader = s.node("n3")
		}
		s.makeLead(leader)
		require.Nil(s.t, simPut(leader, "k", "acknowledged", time.Second))
		n.failover.CampaignNow("n2")
		for range 50 { // beyond the end of the real log
			require.Nil(s.t, simPut(n, "k", "lost", time.Second))
		}
		require.Equal(s.t, leader.Term(), n.Term(), "the scenario")
		s.crash("n1")
		if laterTerm {
			for range 100 {
				require.Nil(s.t, simPut(leader, "other", "v", time.Second))
			}
			leader = s.followers()[0]
			s.makeLead(leader)
		}
		s.heal()
		n = s.start("n1")
		_, err := simGet(n, "k", 5*time.Second)
		require.Error(s.t, err)
		require.ErrorContains(s.t, n.Err(), "elected itself")
		require.True(s.t, IsPermanent(n.Err()))
		require.Nil(s.t, simPut(leader, "other", "v", time.Second))
	})
}
