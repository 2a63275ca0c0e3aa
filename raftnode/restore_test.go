package raftnode

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// holdsBelowNext simulates a member of the next version that holds the level of this one.
func holdsBelowNext(c *Config) { c.knownLevel, c.HoldLevel = next, store.Level }

func TestSimRestoringAnotherClustersBackupLiftsHoldLevelUnlessUpgrading(t *testing.T) {
	const held = store.Level
	runSim(t, 1, onFiles(t.TempDir(), LogStoreWAL, holdsBelowNext), func(s *sim) {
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
		n.storage.FirstLevel--
		require.EqualValues(s.t, held, levelAfter(foreign), "an upgrade can still be rolled back")
		n.storage.FirstLevel++
		require.Equal(s.t, next, levelAfter(foreign))
	})
}

func TestSimARestoreAtAJoinedMemberEndsALevelHoldOnlyIfTheClusterIsEmpty(t *testing.T) {
	const held = store.Level
	cfg := Config{ID: "n2", DataDir: t.TempDir(), AdvertisePeer: "n2:1", Join: func(JoinRequest) (Joined, error) { return Joined{}, nil }}
	holdsBelowNext(&cfg)
	_, err := cfg.openStorage(nil, nil)
	require.ErrorContains(t, err, "the join response")
	joiner := identityIn(t, cfg.DataDir)
	for writes, want := range []uint64{next, held} {
		runSim(t, 1, holdsBelowNext, func(s *sim) {
			n := s.leader()
			s.awaitLevel(n, held)
			for range writes {
				require.Nil(s.t, simPut(n, "k", "v", time.Second))
			}
			synctest.Wait()
			n.storage.FirstLevel, n.storage.JoinedAt = joiner.FirstLevel, 2
			ctx, cancel := within(10 * time.Second)
			defer cancel()
			_, err := n.PrepareRestore(ctx, &trivetpb.SnapshotHeader{Seed: 1})
			require.NoError(s.t, err)
			require.Equal(s.t, want, n.store.Level())
		})
	}
}

func TestSimBackupUploadCausesNoSnapshotUntilItEnds(t *testing.T) {
	runSim(t, 1, func(c *Config) { c.SnapshotBytes = 64 << 10 }, func(s *sim) {
		n := s.leader()
		snapshotAfter := func(c *trivetpb.Command) bool {
			results, err := n.Propose(s.t.Context(), []*trivetpb.Command{c})
			require.NoError(s.t, err)
			require.Nil(s.t, results[0].Problem)
			time.Sleep(time.Second) // virtual
			return n.snaps.Begun() > 0
		}
		require.False(s.t, snapshotAfter(&trivetpb.Command{Command: &trivetpb.Command_RestoreChunk{RestoreChunk: &trivetpb.RestoreChunk{Upload: 1, Data: make([]byte, 100<<10)}}}))
		require.True(s.t, snapshotAfter(&trivetpb.Command{Command: &trivetpb.Command_RestoreAbort{RestoreAbort: &trivetpb.RestoreAbort{Upload: 1}}}))
	})
}
