package raftnode

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/memnet"
	"trivet/raftnode/internal/raftconf"
)

// runWithRestoredCluster runs f with a cluster of voters and one replica. The replica is stopped, and a new
// cluster at its address has restored a backup. Only the state of the voters shows whether that is a test.
func runWithRestoredCluster(t *testing.T, voters int, f func(s *sim, restored *Node)) {
	skipUnderTLS(t)
	runSimWith(t, voters, 2, nil, func(s *sim) {
		replica := s.ids[voters]
		s.join(replica, s.leader(), true)
		s.converge()
		view, err := s.leader().store.View(0)
		require.NoError(s.t, err)
		var backup bytes.Buffer
		require.NoError(s.t, view.WriteSnapshot(&backup))
		view.Close()
		s.crash(replica)

		c := s.config(replica)
		c.InitialCluster, c.onApplied, c.onLeading = []Peer{{ID: replica, Addr: memnet.Addr(replica)}}, nil, nil
		c.storage = newSimDisk().storage(raftconf.OriginOf(addresses(c.InitialCluster), ""), c.InitialCluster)
		restored, err := Open(c)
		require.NoError(s.t, err)
		defer restored.Close(s.t.Context())
		require.Nil(s.t, simPut(restored, "k", "v", 10*time.Second))
		require.True(s.t, propose(s.t.Context(), restored, &trivetpb.RestoreChunk{Upload: 1, Data: backup.Bytes()}))
		commit := &trivetpb.RestoreCommit{Upload: 1, Size: uint64(backup.Len()), UnixMicros: uint64(time.Now().UnixMicro())}
		require.True(s.t, propose(s.t.Context(), restored, commit))
		require.Contains(s.t, restored.RecoveredFrom(), s.leader().ClusterID())
		f(s, restored)
	})
}

// restartUntilReady restarts a member, and returns as soon as it is ready, as a rolling restart would.
func (s *sim) restartUntilReady(id string) {
	s.t.Helper()
	s.crash(id)
	for n := s.start(id); n.Ready(0) != nil; time.Sleep(time.Millisecond) { // virtual
		require.NoError(s.t, n.Err(), id)
	}
}

// delayAt delays the messages between a member and all others.
func (s *sim) delayAt(id string, d time.Duration) {
	s.net.Mu.Lock()
	defer s.net.Mu.Unlock()
	s.net.Delay = func(from, to string) time.Duration {
		if from == id || to == id {
			return d
		}
		return 0
	}
}

func TestSimTestRestoreDoesNotPreventARollingRestart(t *testing.T) {
	for name, c := range map[string]struct {
		voters  int
		arrange func(s *sim)
	}{
		"three voters":            {3, func(*sim) {}},
		"the restore is far away": {3, func(s *sim) { s.delayAt("n4", 100*time.Millisecond) }},
		"a voter is far away":     {3, func(s *sim) { s.delayAt("n3", 20*time.Millisecond) }},
		"one of five is down":     {5, func(s *sim) { s.crash("n5"); s.isolate("n5") }},
	} {
		t.Run(name, func(t *testing.T) {
			runWithRestoredCluster(t, c.voters, func(s *sim, _ *Node) {
				c.arrange(s)
				for range 2 {
					for _, n := range s.up() {
						s.restartUntilReady(n.ID())
					}
				}
				s.requireKeepsServing()
			})
		})
	}
}

func TestSimStartingMembersStopIfTheirClusterWasRestored(t *testing.T) {
	for name, arrange := range map[string]func(s *sim){
		"at once":                 func(*sim) {},
		"the restore is far away": func(s *sim) { s.delayAt("n4", 100*time.Millisecond) },
		"the network comes up later": func(s *sim) {
			s.net.Set(s.ids, func(string, string) bool { return true })
			time.AfterFunc(10*time.Second, s.heal)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runWithRestoredCluster(t, 3, func(s *sim, restored *Node) {
				for _, id := range s.first {
					s.crash(id)
				}
				arrange(s)
				s.requireReplaced(restored, s.start("n1"), s.start("n2"), s.start("n3"))
			})
		})
	}
}

// n1 never stopped, and needs only one more voter. n3 does not respond, so n2 decides only after a timeout.
func TestSimMemberThatFindsASuccessorCompletesNoQuorum(t *testing.T) {
	runWithRestoredCluster(t, 3, func(s *sim, restored *Node) {
		s.crash("n2")
		s.crash("n3")
		s.isolate("n3")
		s.delayAt("n1", 10*time.Millisecond)
		time.Sleep(10 * time.Second) // virtual
		returned := s.start("n2")
		require.NotNil(s.t, simPut(s.node("n1"), "k", "v", 20*time.Second))
		s.requireReplaced(restored, returned)
		require.NoError(s.t, s.node("n1").Err())
	})
}

// n2 and n3 can reach only n1, so they are still starting when n1 finds the successor.
func TestSimStartingMembersDoNotCountAsARunningQuorum(t *testing.T) {
	runWithRestoredCluster(t, 3, func(s *sim, restored *Node) {
		for _, id := range s.first {
			s.crash(id)
		}
		s.net.Set(s.ids, func(from, to string) bool { return from != "n1" && to != "n1" })
		s.start("n2")
		s.start("n3")
		s.requireReplaced(restored, s.start("n1"))
	})
}

// n2 and n3 are a quorum of the three voters that n1 knows, but not of the four that the cluster has by now.
func TestSimMemberWithAnOutdatedConfigurationCompletesNoQuorum(t *testing.T) {
	runWithRestoredCluster(t, 3, func(s *sim, restored *Node) {
		s.crash("n1")
		s.join("n5", s.leader(), false)
		s.awaitRole("n5", "voter")
		require.Nil(s.t, simPut(s.node("n2"), "k", "v", 10*time.Second))
		s.crash("n5")
		require.NotNil(s.t, simPut(s.node("n2"), "k", "v", 10*time.Second))
		s.requireReplaced(restored, s.start("n1"))
	})
}

// The successor is too slow for the first round of probes, so n1 and n2 have a leader before they find it. n3 does
// not respond, so they decide only after a timeout.
func TestSimMemberIsNotReadyWhileItDecidesAboutASuccessor(t *testing.T) {
	runWithRestoredCluster(t, 3, func(s *sim, _ *Node) {
		for _, id := range s.first {
			s.crash(id)
		}
		s.isolate("n3")
		s.delayAt("n4", 2*memberTimeout)
		s.start("n1")
		s.start("n2")
		time.Sleep(memberTimeout - time.Millisecond) // virtual
		s.delayAt("n4", 100*time.Millisecond)
		leader := s.leader()
		for leader.successor.holding.Load() || !leader.successor.deciding() {
			time.Sleep(time.Millisecond) // virtual
		}
		require.Contains(s.t, leader.Ready(0), "contacting the other members after a start")
		require.False(s.t, leader.ReachesLeader())
	})
}
