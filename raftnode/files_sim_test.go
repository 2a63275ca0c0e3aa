package raftnode

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/raftnode/internal/memnet"
)

// Simulations on real files, which check the real stores where the in-memory disks are idealized.

// onFiles gives each member a data directory below dir, and then applies change. Writes take no virtual time,
// and a crash loses nothing.
func onFiles(dir, logStore string, change func(*Config)) func(*Config) {
	return func(c *Config) {
		c.storage, c.DataDir, c.LogStore = nil, filepath.Join(dir, c.ID), logStore
		if change != nil {
			change(c)
		}
	}
}

// deposed is a former leader that has installed a snapshot in the middle of entries that were never committed. No entry has come since.
type deposed struct {
	*Node
	dir    string
	leader *Node
	// What the leader sent before its snapshot, and the network may still deliver:
	snapshot *heldSnapshot
	entries  *raft.AppendEntriesRequest
}

func runWithDeposed(t *testing.T, f func(s *sim, old deposed)) {
	for _, logStore := range []string{LogStoreWAL, LogStoreBoltDB} {
		t.Run(logStore, func(t *testing.T) {
			dir := t.TempDir()
			runSim(t, 3, onFiles(dir, logStore, nil), func(s *sim) {
				s.slow(time.Millisecond, time.Millisecond)
				require.Nil(s.t, simPut(s.leader(), "k", "0", time.Second))
				s.converge()
				old := deposed{Node: s.leader()}
				old.dir = filepath.Join(dir, old.ID())
				term := old.Term()
				s.isolate(old.ID())
				// The network delivers the request in flight once it heals, so that request must not have all the entries.
				old.raft.Barrier(0)
				time.Sleep(5 * time.Millisecond) // virtual: until it is sent
				for range 30 {
					old.raft.Barrier(0)
				}
				old.raft.AddNonvoter("n9", "n9:1", 0, 0)
				time.Sleep(10 * time.Millisecond) // virtual: until they are written
				s.crash(old.ID())                 // or the network would keep the next leader's first entries for it
				s.heal()
				old.leader = s.leaderAfter(term)
				require.Nil(s.t, simPut(old.leader, "k", "1", time.Second))
				from := old.leader.store.Index()
				require.Nil(s.t, simPut(old.leader, "k", "2", time.Second))
				old.entries = entriesAfter(s.t, old.leader, from)
				old.entries.LeaderCommitIndex = old.leader.store.Index()
				old.snapshot = holdSnapshot(s.t, old.leader)
				require.Nil(s.t, simPut(old.leader, "k", "3", time.Second))
				snapshotAndEmptyLog(s.t, old.leader)
				old.Node = s.start(old.ID())
				newest, err := newestSnapshot(old.leader, old.leader.Term())
				require.NoError(s.t, err)
				_, err = newest.deliver(old.Node) // raft would wait for seconds, and write other entries meanwhile
				require.NoError(s.t, err)

				end, endTerm := old.logs.SnapshotEnd()
				behind, err := old.logs.TermOf(end + 1)
				require.NoError(s.t, err)
				require.Equal(s.t, old.leader.Term(), endTerm, "the scenario")
				require.Equal(s.t, term, behind, "the scenario")
				f(s, old)
			})
		})
	}
}

// Entries that the leader's snapshot has replaced can no longer be read, by a backup or for a comparison with
// the leader's.
func TestSimLogEntriesSupersededByAnInstalledSnapshotAreUnreadable(t *testing.T) {
	runWithDeposed(t, func(s *sim, old deposed) {
		_, err := old.ReadLog(old.snapshot.request.LastLogIndex, func(LogEntry) bool { return false })
		require.ErrorIs(s.t, err, ErrLogGone)
		installed, err := old.snapshot.deliver(old.Node)
		require.NoError(s.t, err)
		require.True(s.t, installed.Success)
		appended, err := sendEntries(old.leader, old.Node, old.entries)
		require.NoError(s.t, err)
		require.True(s.t, appended.Success)
		s.converge()
	})
}

// Recovery ignores the stale entries after a survivor's snapshot.
func TestSimRecoverIgnoresStaleLogEntriesAfterTheSnapshot(t *testing.T) {
	longtest.Skip(t)
	runWithDeposed(t, func(s *sim, old deposed) {
		end, term := old.logs.SnapshotEnd()
		for _, id := range s.ids {
			s.crash(id)
		}
		plan, err := Recover(old.dir, []Peer{{ID: old.ID(), Addr: memnet.Addr(old.ID())}}, testLog(s.t), func(Recovery) error { return nil })
		require.NoError(s.t, err)
		require.Equal(s.t, []uint64{end, term}, []uint64{plan.LastIndex, plan.LastTerm})
		require.Len(s.t, plan.Before, 3, "the member that the stale entries add is none")

		n := s.restartRecovered(old.ID())
		value, err := simGet(n, "k", 5*time.Second)
		require.NoError(s.t, err)
		require.Equal(s.t, "3", value)
		require.Nil(s.t, simPut(n, "k", "4", time.Second))
	})
}

// restartRecovered starts a member whose directory now belongs to a new cluster.
func (s *sim) restartRecovered(id string) *Node {
	before := s.change
	s.change = func(c *Config) {
		before(c)
		c.InitialCluster, c.onApplied, c.onLeading = nil, nil, nil
	}
	return s.start(id)
}

func TestSimReadLogFailsCleanlyOnAStoppedMember(t *testing.T) {
	runSim(t, 1, onFiles(t.TempDir(), LogStoreWAL, nil), func(s *sim) {
		s.converge()
		n := s.leader()
		s.crash(n.ID())
		n.logs.Forget()
		_, err := n.ReadLog(2, func(LogEntry) bool { return true })
		require.ErrorIs(s.t, err, errStopped)
		require.NoError(s.t, n.Err(), "its log is not damaged")
	})
}
