package diskguard

import (
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/sizing"
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/snapshotdir"
	"trivet/store"
)

const MiB = 1 << 20

// fakeMember has no files. Its snapshots always succeed.
type fakeMember struct {
	files Snapshots
	taken atomic.Int32
}

func (m *fakeMember) Snapshots() Snapshots { return m.files }
func (m *fakeMember) TakeSnapshot() error  { m.taken.Add(1); return nil }
func (m *fakeMember) Spawn(f func()) bool  { go f(); return true }

func newGuard(t *testing.T, limit int64) (*Guard, *fakeMember) {
	m := &fakeMember{}
	return New(t.Context(), Config{
		Managed: true, LogBytes: limit, Timeout: 5 * time.Second, Dir: t.TempDir(), Store: store.New(), Log: slog.New(slog.DiscardHandler),
	}, m), m
}

func TestDeletingKeysOnAFullDiskMakesASnapshotDue(t *testing.T) {
	g, m := newGuard(t, DefaultLogBytes)
	m.files.LatestBytes = 100 * MiB
	g.Wrote(100*MiB, 100*MiB, nil)
	g.Applied(50) // the entry that deleted all keys

	g.update(measurement{free: 36 * MiB, size: 1 << 30, available: 200 * MiB})
	require.Equal(t, Full, g.Budget().State)
	require.True(t, g.schedule.isDue(), "only a new snapshot frees the space of the old one")
}

func TestForeignFilesDoNotCountAsAvailableSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, _ := newGuard(t, DefaultLogBytes)
		for name, bytes := range map[string]int{"raft/wal/1": 200, "snapshots/1/state.bin": 40, "audit.log": 5000} {
			path := filepath.Join(g.cfg.Dir, name)
			require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
			require.NoError(t, os.WriteFile(path, make([]byte, bytes), 0o600))
		}
		g.cfg.Space = func() (free, size uint64) { return 192 * MiB, 1 << 30 }
		g.Start()
		synctest.Wait()
		require.EqualValues(t, 120, g.Budget().RoomBytes)
	})
}

func TestWritesSlowDownOnALowDiskOnceASnapshotIsDue(t *testing.T) {
	g, _ := newGuard(t, DefaultLogBytes)
	g.Applied(DefaultLogBytes)
	require.False(t, g.underPressure())
	g.update(measurement{free: sizing.SegmentBytes, size: 1 << 30, available: sizing.LogReserve})
	require.True(t, g.underPressure())
	g.schedule.ended(DefaultLogBytes, 0, os.ErrPermission)
	require.False(t, g.underPressure())
}

func TestOverdueSnapshotThrottlesWritesOnlyWithLowDiskSpaceOrASmallLogLimit(t *testing.T) {
	for name, row := range map[string]struct {
		limit         int64
		applied, free uint64
		want          bool
	}{
		"late, large disk":  {DefaultLogBytes, 1 << 30, 60 << 30, false},
		"late, little free": {DefaultLogBytes, 1 << 30, 2 << 30, true},
		"late, short log":   {32 << 20, 1 << 30, 60 << 30, true},
		"on time":           {32 << 20, 40 << 20, 100 << 20, false},
	} {
		g, _ := newGuard(t, row.limit)
		g.update(measurement{free: row.free, size: 1 << 40, available: row.free + row.applied})
		g.Writing(new(store.View))
		g.Applied(row.applied)
		require.Equal(t, row.want, g.underPressure(), name)
	}
}

func TestAFailedSnapshotIsRetriedOnceDeletesMayHaveMadeItFit(t *testing.T) {
	const state, free = 8 * MiB, 2 * MiB
	retriesAfterFailingAt := func(failed uint64) bool {
		b := plan(measurement{free: free, size: 1 << 30, available: free + sizing.LogReserve, state: state, sample: sample{failed, free + CheckBytes, true}}, Budget{})
		require.Equal(t, Full, b.State)
		return b.retry
	}
	require.True(t, retriesAfterFailingAt(state+6*MiB), "the deleted values may have been the incompressible ones")
	require.False(t, retriesAfterFailingAt(state+MiB), "too little was deleted")
	require.False(t, retriesAfterFailingAt(state), "nothing was deleted")
}

func TestDiskCountsAsFullAfterTwoMeasurementsWithoutFreeSpace(t *testing.T) {
	g, _ := newGuard(t, DefaultLogBytes)
	fullWith := func(free uint64) bool {
		g.update(measurement{free: free, size: 1 << 30, available: free + 3*sizing.SegmentBytes})
		return g.Budget().State == Full
	}
	require.False(t, fullWith(0), "it may yet free some of its files")
	require.True(t, fullWith(0))
	require.False(t, fullWith(512*MiB))
}

func TestWaitingForFreeSpaceEndsBeforeTheDiskTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, _ := newGuard(t, DefaultLogBytes)
		dir, err := snapshotdir.Open(t.TempDir(), g.cfg.Log)
		require.NoError(t, err)
		g.cfg.SnapshotDir = dir
		g.cfg.Space = func() (free, size uint64) {
			time.Sleep(25 * time.Millisecond) // virtual; a busy machine or a network file system
			return sizing.SegmentBytes, 1 << 30
		}
		began := time.Now()
		g.rescueSegment(syscall.ENOSPC)
		require.Less(t, time.Since(began), g.cfg.Timeout/2, "the log must get its second attempt")
	})
}

// A member takes no snapshot during heavy writes, unless its disk requires one.
func TestSnapshotIsDeferredUntilHeavyWritesEnd(t *testing.T) {
	const keys, writes, diskSize = 16, 10, 1 << 40
	for name, c := range map[string]struct {
		free     uint64
		deferred bool
	}{"a large disk": {diskSize, true}, "a full disk": {0, false}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g, m := newGuard(t, MiB)
				g.schedule.mayDefer, g.cfg.Space = true, func() (free, size uint64) { return c.free, diskSize }
				for i := range keys {
					put := &trivetpb.PutOp{Key: []byte{'a' + byte(i)}, Value: make([]byte, 4*MiB)}
					_, err := g.cfg.Store.Apply(uint64(i+1), &trivetpb.Entry{Commands: []*trivetpb.Command{
						{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Put{Put: put}}}},
					}})
					require.NoError(t, err)
				}
				g.Start()
				synctest.Wait() // for the first budget
				for range writes {
					g.Applied(4 * MiB)
					time.Sleep(time.Second) // virtual
				}
				require.Equal(t, c.deferred, m.taken.Load() == 0)
				require.Equal(t, c.deferred, g.Behind() == writes*4*MiB)
				time.Sleep(2 * lullWindow) // virtual
				require.Less(t, g.Behind(), int64(MiB))
			})
		})
	}
}

func TestSnapshotIsDueSoonerWhenDiskSpaceShrinks(t *testing.T) {
	g, _ := newGuard(t, DefaultLogBytes)
	g.Applied(40 * MiB)
	g.update(measurement{free: 4 << 30, size: 5 << 30, available: 4 << 30})
	require.False(t, g.schedule.isDue())
	g.update(measurement{free: 236 * MiB, size: 5 << 30, available: 300 * MiB})
	require.Equal(t, Ample, g.Budget().State)
	require.True(t, g.schedule.isDue(), "other files have taken most of a large disk")
	g.update(measurement{free: 4 << 30, size: 5 << 30, available: 4 << 30})
	require.False(t, g.schedule.isDue(), "they are gone")
}

func TestExceededFileSystemQuotaCountsAsAFullDiskForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, m := newGuard(t, DefaultLogBytes)
		g.cfg.Space = func() (free, size uint64) { return 1 << 39, 1 << 40 }
		g.Start()
		synctest.Wait()
		g.Wrote(0, 10*MiB, &os.PathError{Op: "write", Err: syscall.EDQUOT})
		g.Applied(50)
		time.Sleep(5 * time.Second) // virtual
		require.Equal(t, Full, g.Budget().State)
		require.Zero(t, m.taken.Load())
		time.Sleep(userQuotaLifetime) // virtual
		require.Equal(t, Ample, g.Budget().State)
		require.EqualValues(t, 1, m.taken.Load(), "only another attempt shows whether the quota was raised")
	})
}

func TestPrepareTransferRefusesOnlyASnapshotThatCannotFitOnDisk(t *testing.T) {
	for _, size := range []uint64{100 * MiB, 1 << 40} {
		g, _ := newGuard(t, DefaultLogBytes)
		g.cfg.Space = func() (uint64, uint64) { return 3 * MiB, size }
		require.NoError(t, g.PrepareTransfer(1000))
		require.NoError(t, g.PrepareTransfer(2*MiB))
		require.ErrorIs(t, g.PrepareTransfer(3*MiB), syscall.ENOSPC)
	}
}
