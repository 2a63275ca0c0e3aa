package raftnode

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// A follower can apply a write, and show it to a reader, before the leader has applied it.
func TestSimLeaderReadNeverMissesAWriteThatAFollowerHasServed(t *testing.T) {
	valves := map[string]*valve{"n1": {}, "n2": {}, "n3": {}}
	configure := func(c *Config) {
		v := valves[c.ID]
		c.onEntry = func(uint64, *trivetpb.Entry) { v.pass() }
	}
	runSim(t, 3, configure, func(s *sim) {
		s.converge()
		leader, follower := s.leader(), s.followers()[0]
		defer valves[leader.ID()].shut()()
		require.True(s.t, simPut(leader, "k", "v", 200*time.Millisecond).GetUnknown())
		got, err := simGet(follower, "k", 100*time.Millisecond)
		require.NoError(s.t, err)
		require.Equal(s.t, "v", got)

		got, err = simGet(leader, "k", 100*time.Millisecond)
		require.Error(s.t, err, "the leader returned %q", got)
	})
}

// The entries of the previous run have the same sequence numbers as those now in flight.
func TestSimWriteDuringLogReplayDoesNotGetTheResultOfAReplayedEntry(t *testing.T) {
	slowly := func(c *Config) {
		c.onEntry = func(uint64, *trivetpb.Entry) { time.Sleep(10 * time.Millisecond) } // virtual
	}
	runSim(t, 1, slowly, func(s *sim) {
		for range 20 {
			require.NotNil(s.t, s.add(s.leader()))
		}
		s.crash("n1")
		require.EqualValues(s.t, 21, s.add(s.start("n1")).GetAdd().GetValue())
	})
}

func TestSimNewLeadersCommitIndexDoesNotApplyADeposedLeadersEntries(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.converge()
		old := s.leader()
		s.lose(old)
		next := s.another(old)
		for next.store.Index() < old.raft.LastIndex() {
			require.Nil(s.t, simPut(next, "k", "v", time.Second))
		}
		applied := old.store.Index()
		old.reads.Overhear(next.ID(), next.Term(), old.raft.LastIndex())
		require.False(s.t, old.reads.AwaitOverheard(s.t.Context(), 100*time.Millisecond))
		require.Equal(s.t, next.Term(), old.Term(), "Raft has not seen the report")
		require.Equal(s.t, applied, old.store.Index())
	})
}

func TestSimSnapshotUpdatesTheMembership(t *testing.T) {
	runSimWith(t, 3, 1, nil, func(s *sim) {
		s.converge()
		leader, absent := s.leader(), s.followers()[0].ID()
		s.crash(absent)
		s.join("n4", leader, true)
		s.converge()
		require.NoError(s.t, leader.reloadRaft(func(c *raft.ReloadableConfig) { c.TrailingLogs = 0 }))
		require.NoError(s.t, leader.raft.Snapshot().Error())

		n := s.start(absent)
		s.converge()
		require.EqualValues(s.t, 1, n.counters.snapshotsRestored.Load())
		want, _, _ := leader.confs.Now()
		got, _, _ := n.confs.Now()
		require.Equal(s.t, want, got)
	})
}
