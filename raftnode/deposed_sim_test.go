package raftnode

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// Responses to the leader take two seconds. It is isolated, a new leader commits a write, and the old one then
// gets a read while earlier responses are still arriving. Those prove only that it used to lead. Unlike raft's
// VerifyLeader, it must not count them, whether they respond to heartbeats or to an earlier read's round.
func TestSimDelayedAcksConfirmNoRead(t *testing.T) {
	slow := Timing{Heartbeat: 10 * time.Second, Election: 10 * time.Second, Lease: 10 * time.Second, RPC: 10 * time.Second}
	for _, round := range []bool{false, true} {
		runSim(t, 3, func(c *Config) { c.Timing = slow }, func(s *sim) {
			old, next := s.leader(), s.followers()[0]
			require.Nil(t, simPut(old, "k", "old", time.Second))
			s.converge()
			s.net.Mu.Lock()
			s.net.Delay = func(from, to string) time.Duration {
				if to == old.ID() {
					return 2 * time.Second
				}
				return 0
			}
			s.net.Mu.Unlock()
			time.Sleep(5 * time.Second) // virtual
			// Heartbeats are sent, and reach the followers.
			verified := old.raft.VerifyLeader()
			if round {
				go simGet(old, "k", 10*time.Second)
			}
			time.Sleep(50 * time.Millisecond) // virtual
			s.net.Set(s.ids, func(from, to string) bool { return from == old.ID() })
			require.True(t, next.failover.CampaignNow(old.ID()))
			time.Sleep(50 * time.Millisecond) // virtual
			require.Nil(t, simPut(next, "k", "new", time.Second))
			require.Equal(t, raft.Leader, old.raft.State(), "the scenario: it does not know yet")

			began := time.Now()
			v, err := simGet(old, "k", 5*time.Second)
			if err == nil && v != "new" {
				t.Errorf("a read of %q was confirmed by answers to what was asked %v before", v, time.Since(began))
			}
			require.NoError(t, verified.Error(), "the scenario: raft took them for a proof")

			s.net.Mu.Lock()
			s.net.Delay = nil
			s.net.Mu.Unlock()
			s.heal()
			v, err = simGet(old, "k", 30*time.Second)
			require.NoError(t, err)
			require.Equal(t, "new", v)
			s.converge()
		})
	}
}
