package raftnode

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
)

// Replacements of members in clusters whose logs hold earlier configurations.

func (s *securedSim) addVoter(id string) {
	s.t.Helper()
	s.join(id, s.leader(), false)
	s.awaitRole(id, "voter")
}

// retire removes a member, and destroys its disk and its key.
func (s *securedSim) retire(id string) {
	s.t.Helper()
	ctx, cancel := within(20 * time.Second)
	defer cancel()
	for _, via := range s.up() {
		if via.ID() != id {
			_, err := via.RemoveMember(ctx, id)
			require.NoError(s.t, err)
			break
		}
	}
	s.wipe(id)
	if s.with[id] != nil {
		s.certs.forget(id)
		s.use(id, s.certs.of(id))
	}
}

// fillLog writes more than one Raft message holds, so that a new member sees the current configuration on its own.
func (s *sim) fillLog() {
	s.t.Helper()
	value := newRandom(1).noise(400 << 10)
	for range 6 {
		require.Nil(s.t, simPut(s.leader(), "filler", value, 5*time.Second))
	}
}

// replaceHalfway grows a cluster from n1, replaces n1, and isolates the new member while the latest
// configuration in its log has n1 as the only voter.
func (s *securedSim) replaceHalfway(id string) *Node {
	s.converge()
	s.fillLog()
	s.addVoter("n2")
	s.addVoter("n3")
	s.retire("n1")
	s.delaySyncs(id, 20*time.Millisecond)
	n := s.join(id, s.leader(), false)
	for n.raft.LastIndex() == 0 {
		time.Sleep(time.Millisecond) // virtual
	}
	s.isolate(id)
	time.Sleep(50 * time.Millisecond) // virtual
	require.Len(s.t, n.raft.GetConfiguration().Configuration().Servers, 1, "the scenario")
	return n
}

func TestSimReplacementMemberIgnoresConfigurationsFromBeforeItJoined(t *testing.T) {
	longtest.Skip(t)
	for _, id := range []string{"n1", "n4"} {
		for _, secured := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/secured=%v", id, secured), func(t *testing.T) {
				runSecuredSim(t, 1, 3, secured, nil, func(s *securedSim) {
					n := s.replaceHalfway(id)
					for range 2 {
						require.NotNil(s.t, simPut(n, "k", "v", 3*time.Second))
						require.Equal(s.t, "replica", n.Status().Role)
						require.NotEmpty(s.t, n.Ready(1<<20))
						s.crash(id)
						n = s.start(id)
					}
					s.heal()
					s.awaitRole(id, "voter")
					require.Equal(s.t, n.cfg.Timing.Heartbeat, n.raft.ReloadableConfig().HeartbeatTimeout)
					s.makeLead(n)
					s.converge()
				})
			})
		}
	}
}

func TestSimReplacementMemberLearnsOfItsRemovalWhileCatchingUp(t *testing.T) {
	runSecuredSim(t, 1, 2, true, nil, func(s *securedSim) {
		n := s.replaceHalfway("n1")
		_, err := s.leader().RemoveMember(s.t.Context(), "n1")
		require.NoError(s.t, err)
		time.Sleep(5 * time.Second) // virtual
		s.heal()
		require.ErrorIs(s.t, s.awaitFailure(n), ErrRemoved)
	})
}

func TestSimJoiningMemberRefusesAMemberRemovedBeforeItJoined(t *testing.T) {
	runSecuredSim(t, 1, 3, true, nil, func(s *securedSim) {
		key, incarnation := s.certs.of("n1"), s.members["n1"].disk.incarnation
		s.replaceHalfway("n4")
		require.ErrorContains(s.t, s.call("n4", "n1", key, liar{incarnation, 1}), "n1 was not a member")
	})
}

// A replacement of release 0.5 elects itself. The test forces that.
func TestSimASelfElectedReplicaStopsNoOtherMember(t *testing.T) {
	unchecked := func(c *Config) { c.onApplied, c.onLeading = nil, nil }
	runSecuredSim(t, 1, 2, false, unchecked, func(s *securedSim) {
		n := s.replaceHalfway("n1")
		n.failover.CampaignNow("n2")
		for range 50 { // beyond the end of the real log
			require.Nil(s.t, simPut(n, "k", "lost", time.Second))
		}
		time.Sleep(5 * time.Second) // virtual
		s.heal()
		n.call([]string{"n2", "n3"})
		time.Sleep(10 * time.Second) // virtual
		for _, id := range []string{"n2", "n3"} {
			require.NoError(s.t, s.node(id).Err())
			require.Nil(s.t, simPut(s.node(id), "k", "v", time.Second))
			require.Equal(s.t, "replica", roleIn(s.node(id).configuration(), "n1"))
		}
	})
}

func TestSimAllMembersAreReplacedInTurn(t *testing.T) {
	runSecuredSim(t, 3, 0, true, nil, func(s *securedSim) {
		s.converge()
		s.fillLog()
		for _, id := range s.first {
			s.retire(id)
			s.addVoter(id)
		}
		s.converge()
	})
}

// While n3 is down, its peers are replaced any number of times. It then forms a quorum with the newest.
func TestSimReturningMemberFormsAQuorumWithReplacementPeers(t *testing.T) {
	longtest.Skip(t)
	for replacements := 1; replacements <= 5; replacements++ {
		t.Run(fmt.Sprint(replacements), func(t *testing.T) {
			runSecuredSim(t, 3, 1, true, nil, func(s *securedSim) {
				s.converge()
				s.crash("n3")
				older, newer, spare := "n1", "n2", "n4"
				for range replacements {
					s.makeLead(s.node(newer))
					s.addVoter(spare)
					s.retire(older)
					s.fillLog()
					older, newer, spare = newer, spare, older
				}
				s.crash(older)
				s.crash(newer)
				s.start(newer)
				require.Nil(s.t, simPut(s.start("n3"), "k", "v", 5*time.Second))
				s.converge()
			})
		})
	}
}
