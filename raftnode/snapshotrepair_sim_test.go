package raftnode

import (
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
)

// snapshotCorruptions each make the snapshot in a directory unreadable.
var snapshotCorruptions = map[string]func(dir string) error{
	"corrupt": func(dir string) error {
		state, err := os.ReadFile(filepath.Join(dir, "state.bin"))
		if err != nil {
			return err
		}
		state[len(state)/2] ^= 1
		return os.WriteFile(filepath.Join(dir, "state.bin"), state, 0o600)
	},
	"truncated":        func(dir string) error { return os.Truncate(filepath.Join(dir, "state.bin"), 10) },
	"without metadata": func(dir string) error { return os.Remove(filepath.Join(dir, "meta.json")) },
	"deleted":          os.RemoveAll, // the previous one remains
	"all deleted":      func(dir string) error { return os.RemoveAll(filepath.Dir(dir)) },
}

func (s *sim) corruptSnapshot(n *Node, corruption string) {
	require.NoError(s.t, snapshotCorruptions[corruption](filepath.Join(n.snaps.Where, n.snaps.Newest().ID)))
}

// leaveBehind stops a follower, and compacts the entries that it needs.
func (s *sim) leaveBehind() (leader *Node, behind, third string) {
	s.converge()
	leader, behind, third = s.leader(), s.followers()[0].ID(), s.followers()[1].ID()
	s.crash(behind)
	for i := range 2 {
		require.Nil(s.t, simPut(leader, "k", strconv.Itoa(i), time.Second))
		snapshotAndEmptyLog(s.t, leader)
	}
	return leader, behind, third
}

// The only quorum needs a follower that needs the unreadable snapshot, so nothing commits before the repair.
func TestSimLeaderRewritesItsUnreadableSnapshotEvenIfNothingCanCommit(t *testing.T) {
	for corruption := range snapshotCorruptions {
		for _, since := range []string{"nothing", "a write", "a restart"} {
			t.Run(corruption+" after "+since, func(t *testing.T) {
				if corruption != "corrupt" {
					longtest.Skip(t)
				}
				runSim(t, 3, onFiles(t.TempDir(), LogStoreWAL, nil), func(s *sim) {
					leader, behind, third := s.leaveBehind()
					if since != "nothing" {
						require.Nil(s.t, simPut(leader, "later", "v", time.Second))
					}
					s.crash(third)
					if since == "a restart" {
						s.crash(leader.ID())
						leader = s.start(leader.ID())
					}
					s.corruptSnapshot(leader, corruption)
					value, err := simGet(s.start(behind), "k", 10*time.Second)
					require.NoError(s.t, err)
					require.Equal(s.t, "1", value)
					time.Sleep(5 * time.Second) // virtual
					require.EqualValues(s.t, 1, leader.Stats().SnapshotFailures)

					s.crash(leader.ID())
					s.start(leader.ID())
					s.converge()
				})
			})
		}
	}
}

func TestSimAMissingSnapshotIsReplacedBeforeItIsNeeded(t *testing.T) {
	runSim(t, 1, onFiles(t.TempDir(), LogStoreWAL, nil), func(s *sim) {
		s.converge()
		n := s.leader()
		snapshotAndEmptyLog(s.t, n)
		intact := n.snaps.Newest().ID
		time.Sleep(2 * snapshotListInterval) // virtual
		require.Equal(s.t, intact, n.snaps.Newest().ID)
		require.Zero(s.t, n.Stats().SnapshotFailures)

		s.corruptSnapshot(n, "all deleted")
		time.Sleep(snapshotListInterval + time.Second) // virtual
		s.crash(n.ID())
		n = s.start(n.ID())
		s.converge()

		s.corruptSnapshot(n, "truncated")
		require.NoError(s.t, n.Close(s.t.Context()))
		value, err := simGet(s.start(n.ID()), "end", 10*time.Second)
		require.NoError(s.t, err)
		require.Equal(s.t, "end", value)
	})
}

func TestSimSnapshotRepairsBackOffOnABadDisk(t *testing.T) {
	var bad atomic.Bool
	var reads atomic.Int64
	configure := func(c *Config) {
		c.storage.Snapshots = unopenable{c.storage.Snapshots, func() bool { reads.Add(1); return bad.Load() }}
	}
	runSim(t, 3, configure, func(s *sim) {
		leader, behind, _ := s.leaveBehind()
		bad.Store(true)
		s.start(behind)
		time.Sleep(time.Minute) // virtual
		require.EqualValues(s.t, 6, leader.Stats().SnapshotFailures, "after 0, 1, 3, 7, 15 and 31 s")
		require.Less(s.t, reads.Load(), int64(80))
		require.Nil(s.t, simPut(leader, "k", "v", time.Second))

		bad.Store(false)
		s.converge()
		time.Sleep(time.Minute) // virtual
		require.EqualValues(s.t, 6, leader.Stats().SnapshotFailures)
	})
}
