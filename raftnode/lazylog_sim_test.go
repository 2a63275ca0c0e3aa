package raftnode

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// putLargeEntries writes entries of which no two fit in one request to a follower, and returns their range.
func putLargeEntries(s *sim, count int) (first, last uint64) {
	leader := s.leader()
	first = leader.store.Index() + 1
	for range count {
		require.Nil(s.t, simPut(leader, "k", strings.Repeat("v", 600<<10), time.Second))
	}
	time.Sleep(100 * time.Millisecond) // virtual: until all is synced
	return first, leader.store.Index()
}

func TestSimLeaderReadsEachLargeEntryAboutOnceToCatchUpAFollower(t *testing.T) {
	const entries = 16
	var reads atomic.Int64
	var counted atomic.Value
	configure := func(c *Config) {
		c.storage.Log = afterRead{c.storage.Log, func(uint64) {
			if counted.Load() == c.ID {
				reads.Add(1)
			}
		}}
	}
	runSim(t, 3, configure, func(s *sim) {
		s.converge()
		away := s.followers()[0].ID()
		s.crash(away)
		putLargeEntries(s, entries)
		s.leader().logs.Forget()
		counted.Store(s.leader().ID())
		s.start(away)
		s.converge()
		require.InDelta(s.t, entries, reads.Load(), entries/2)
	})
}

// The replay is held at its first large entry, until the leader's snapshot is about to replace the log.
func TestSimAReplayReadsLargeEntriesAsItAppliesThem(t *testing.T) {
	const entries = 16
	var restarted atomic.Pointer[func(*Config)]
	restarted.Store(new(func(*Config) {}))
	runSim(t, 3, func(c *Config) { (*restarted.Load())(c) }, func(s *sim) {
		s.converge()
		leader, id := s.leader(), s.followers()[0].ID()
		first, last := putLargeEntries(s, entries)
		s.crash(id)

		var reads atomic.Int64
		held := make(chan struct{})
		resume := sync.OnceFunc(func() { close(held) })
		defer resume()
		restarted.Store(new(func(c *Config) {
			c.storage.Log = afterRead{c.storage.Log, func(index uint64) {
				if index == (first+last)/2 {
					reads.Add(1)
				}
			}}
			c.onEntry = func(index uint64, _ *trivetpb.Entry) {
				if index == first {
					<-held
				}
			}
		}))
		n := s.start(id)
		require.Eventually(s.t, func() bool { return n.raft.AppliedIndex() >= last }, 10*time.Second, 10*time.Millisecond)
		require.EqualValues(s.t, 1, reads.Load(), "by the check of the log at startup")

		s.isolate(id)
		putLargeEntries(s, 4)
		require.NoError(s.t, leader.raft.Snapshot().Error())
		end, _ := leader.logs.SnapshotEnd()
		require.NoError(s.t, leader.logs.DeleteRange(1, end-1))
		s.heal()
		require.Eventually(s.t, func() bool {
			received, _ := n.logs.SnapshotEnd()
			return received == end
		}, 30*time.Second, 10*time.Millisecond)
		resume()
		s.converge()
		require.EqualValues(s.t, 1, n.counters.snapshotsRestored.Load())
	})
}
