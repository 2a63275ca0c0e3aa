package raftnode

import (
	"context"
	"crypto/rand"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/sizing"
	"trivet/raftnode/internal/snapshotdir"
	"trivet/store"
)

// diskOnlyNode returns a member with an empty state that can only check its disk.
func diskOnlyNode() *Node {
	return &Node{
		log: slog.New(slog.DiscardHandler), store: store.New(), storage: &storage{},
		snaps: &snapshotStore{}, snapshots: newSnapshotter(DefaultSnapshotBytes),
	}
}

func TestDeletingKeysFreesAFullDisk(t *testing.T) {
	const snapshot, free, size, available = 100 << 20, 36 << 20, 1 << 30, 200 << 20
	n := diskOnlyNode()
	n.snaps.bytes.Store(snapshot)
	n.diskSpace.record(snapshot, snapshot, nil)
	n.snapshots.applied(50) // the entry that deleted all keys

	n.checkDiskSpace(free, size, available)
	require.True(t, n.diskSpace.last().full)
	_, due := n.snapshots.due()
	require.True(t, due, "only a new snapshot frees the space of the old one")
}

func TestOtherFilesInTheDataDirectoryAreNotRoom(t *testing.T) {
	n := diskOnlyNode()
	n.cfg = Config{DataDir: t.TempDir(), Sizing: &Sizing{}}
	for name, bytes := range map[string]int{"raft/wal/1": 200, "snapshots/1/state.bin": 40, "audit.log": 5000} {
		path := filepath.Join(n.cfg.DataDir, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, make([]byte, bytes), 0o600))
	}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	n.ctx, n.space = stopped, func() (free, size uint64) { return 192 << 20, 1 << 30 }
	n.keepDiskSpace()
	require.EqualValues(t, 120, n.diskSpace.last().room)
}

func TestSimHistoryIsNotMistakenForCompression(t *testing.T) {
	runSim(t, 1, nil, func(s *sim) {
		const keys, valueBytes, room = 10, 100 << 10, 10 << 20
		n := s.leader()
		check := func(when string) {
			const available = sizing.LogReserve + 2*room
			require.NoError(s.t, n.snapshot())
			require.InDelta(s.t, n.snaps.bytes.Load(), n.retainedBytes(), valueBytes, when)
			n.checkDiskSpace(available, 1<<30, available)
			require.InDelta(s.t, room, n.diskSpace.last().room, valueBytes, when)
		}
		value := make([]byte, valueBytes)
		for _, when := range []string{"new keys", "overwritten keys"} {
			for i := range keys {
				rand.Read(value)
				require.Nil(s.t, simPut(n, strconv.Itoa(i), string(value), time.Second))
			}
			check(when)
		}
	})
}

func TestWritesSlowDownOnALowDiskOnceASnapshotIsDue(t *testing.T) {
	n := diskOnlyNode()
	n.cfg.Sizing = &Sizing{}
	n.snapshots.applied(DefaultSnapshotBytes)
	require.False(t, n.underPressure())
	n.checkDiskSpace(sizing.SegmentBytes, 1<<30, sizing.LogReserve)
	require.True(t, n.underPressure())
	n.snapshots.ended(DefaultSnapshotBytes, 0, os.ErrPermission)
	require.False(t, n.underPressure())
}

func TestSimAFailedSnapshotIsRetriedOnceDeletesMayHaveMadeItFit(t *testing.T) {
	runSim(t, 1, nil, func(s *sim) {
		const deleted, free = 6 << 20, 2 << 20
		compressible := string(make([]byte, 1<<20))
		for i := range 8 {
			require.Nil(s.t, simPut(s.leader(), strconv.Itoa(i), compressible, time.Minute))
		}
		n := diskOnlyNode()
		n.store = s.leader().store
		state := n.retainedBytes()
		n.diskSpace.record(state, 0, nil)
		retriesAfterFailingAt := func(state uint64) bool {
			n.diskSpace.record(state, free, syscall.ENOSPC)
			n.snapshots.ended(DefaultSnapshotBytes, 0, syscall.ENOSPC)
			n.snapshots.applied(50)
			n.checkDiskSpace(free, 1<<30, free+sizing.LogReserve)
			require.True(s.t, n.diskSpace.last().full)
			return n.snapshots.isDue()
		}
		require.True(s.t, retriesAfterFailingAt(state+deleted), "the deleted values may have been the incompressible ones")
		require.False(s.t, retriesAfterFailingAt(state+1<<20), "too little was deleted")
		require.False(s.t, retriesAfterFailingAt(state), "nothing was deleted")
	})
}

func TestAFutileRescueEndsBeforeTheDiskTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := diskOnlyNode()
		dir, err := snapshotdir.Open(t.TempDir(), n.log)
		require.NoError(t, err)
		n.ctx, n.cfg.DiskTimeout, n.storage.snapshotDir = t.Context(), 5*time.Second, dir
		n.space = func() (free, size uint64) {
			time.Sleep(25 * time.Millisecond) // virtual; a busy machine or a network file system
			return sizing.SegmentBytes, 1 << 30
		}
		began := time.Now()
		n.rescueSegment()
		require.Less(t, time.Since(began), n.cfg.DiskTimeout/2, "the log must get its second attempt")
	})
}
