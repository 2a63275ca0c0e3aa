package raftnode

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/sizing"
	"trivet/store"
	"trivet/trivetpb"
)

func TestARestoreMustFitThisMemberAndAQuorum(t *testing.T) {
	const MiB = 1 << 20
	type report = trivetpb.Resources
	enough, small, crowded := &report{MemoryMaxBytes: 512 * MiB, DiskSpareBytes: 400 * MiB}, &report{MemoryMaxBytes: 256 * MiB}, &report{DiskSpareBytes: 300 * MiB}
	check := func(self, second, third *report) string {
		voters := []voterResources{{"n1", self, true}, {"n2", second, true}, {"n3", third, true}}
		return newRestoreRoom(store.Stats{Bytes: 50 * MiB}, voters[0], voters).Check(100*MiB, 200*MiB).GetDetail()
	}
	require.Empty(t, check(enough, small, enough))
	require.Empty(t, check(enough, nil, nil), "a slow response refuses nothing")
	require.Equal(t, "the restore needs 420 MiB of memory (62 MiB of it for the current data) and 328 MiB of free disk space, but member n3 has 300 MiB of free disk space",
		check(enough, small, crowded))
	require.Contains(t, check(enough, small, nil), "member n2 has 256 MiB of memory")
	require.Contains(t, check(small, enough, enough), "restore through a larger member")
	soft := &report{MemoryLimitBytes: 256 * MiB, MemoryMaxBytes: 512 * MiB}
	require.Empty(t, check(soft, soft, soft), "a soft limit refuses nothing")
}

// This ran a real member out of memory, whose 4,100-byte values took 4,864 bytes each.
func TestARestoreAllowsForRoundingInBothStates(t *testing.T) {
	self := voterResources{"n1", &trivetpb.Resources{MemoryMaxBytes: 2 << 30}, true}
	require.NotNil(t, newRestoreRoom(store.Stats{Bytes: 639 << 20}, self, []voterResources{self}).Check(624<<20, 639<<20))
}

func TestAFullIncompressibleStoreRestoresOverItself(t *testing.T) {
	for quota := uint64(16 << 20); quota <= sizing.MaxQuota; quota *= 2 {
		history := sizing.History(quota, 0)
		file := quota + history
		self := voterResources{"n1", &trivetpb.Resources{MemoryMaxBytes: sizing.MemoryFor(quota), DiskSpareBytes: sizing.DiskFor(quota) - file}, true}
		require.Nil(t, newRestoreRoom(store.Stats{Bytes: quota, HistoryBytes: history}, self, []voterResources{self}).Check(file, quota))
	}
}

func TestSimAForeignBackupEndsOnlyALeftoverHold(t *testing.T) {
	const held = store.LevelLineage - 1
	runSim(t, 1, onFiles(t.TempDir(), LogStoreWAL, func(c *Config) { c.HoldLevel, c.firstLevel = held, 0 }), func(s *sim) {
		n := s.leader()
		s.awaitLevel(n, held)
		levelAfter := func(file *trivetpb.SnapshotHeader) uint64 {
			ctx, cancel := within(10 * time.Second)
			defer cancel()
			_, err := n.PrepareRestore(ctx, file)
			require.NoError(s.t, err)
			return n.store.Level()
		}
		view, err := n.store.View(0)
		require.NoError(s.t, err)
		defer view.Close()
		var file bytes.Buffer
		require.NoError(s.t, view.WriteSnapshot(&file))
		own, err := store.ReadSnapshotHeader(&file)
		require.NoError(s.t, err)
		foreign := &trivetpb.SnapshotHeader{Seed: own.Seed + 1}

		require.EqualValues(s.t, held, levelAfter(own))
		n.storage.firstLevel--
		require.EqualValues(s.t, held, levelAfter(foreign), "an upgrade can still be rolled back")
		n.storage.firstLevel++
		require.EqualValues(s.t, store.Level, levelAfter(foreign))
	})
}

func TestSimAMemberThatJoinedEndsTheHoldOnlyOfAnEmptyCluster(t *testing.T) {
	const held = store.LevelLineage - 1
	dir := &dataDir{path: t.TempDir()}
	joiner, _, err := dir.claim(&Config{ID: "n2", Join: func(JoinRequest) (Joined, error) { return Joined{}, nil }})
	require.NoError(t, err)
	for writes, want := range []uint64{store.Level, held} {
		runSim(t, 1, func(c *Config) { c.HoldLevel, c.firstLevel = held, 0 }, func(s *sim) {
			n := s.leader()
			s.awaitLevel(n, held)
			for range writes {
				require.Nil(s.t, simPut(n, "k", "v", time.Second))
			}
			synctest.Wait()
			n.storage.firstLevel, n.storage.joinedAt = joiner.FirstLevel, 2
			ctx, cancel := within(10 * time.Second)
			defer cancel()
			_, err := n.PrepareRestore(ctx, &trivetpb.SnapshotHeader{Seed: 1})
			require.NoError(s.t, err)
			require.Equal(s.t, want, n.store.Level())
		})
	}
}

func TestSimAnUploadCausesNoSnapshotUntilItEnds(t *testing.T) {
	runSim(t, 1, func(c *Config) { c.SnapshotBytes = 64 << 10 }, func(s *sim) {
		n := s.leader()
		snapshotAfter := func(c *trivetpb.Command) bool {
			results, err := n.Propose(s.t.Context(), []*trivetpb.Command{c})
			require.NoError(s.t, err)
			require.Nil(s.t, results[0].Problem)
			time.Sleep(time.Second) // virtual
			return n.snaps.begun.Load() > 0
		}
		require.False(s.t, snapshotAfter(&trivetpb.Command{Command: &trivetpb.Command_RestoreChunk{RestoreChunk: &trivetpb.RestoreChunk{Upload: 1, Data: make([]byte, 100<<10)}}}))
		require.True(s.t, snapshotAfter(&trivetpb.Command{Command: &trivetpb.Command_RestoreAbort{RestoreAbort: &trivetpb.RestoreAbort{Upload: 1}}}))
	})
}
