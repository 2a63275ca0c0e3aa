package raftstore

import (
	"context"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/memdisk"
)

const syncTime = 10 * time.Millisecond

// runQueued runs f with a log whose disk is writing entry 1, while 2 and 3 are queued. stop tells its writer to end.
func runQueued(t *testing.T, f func(t *testing.T, g *Log, d *memdisk.Disk, stop func())) {
	synctest.Test(t, func(t *testing.T) {
		d := memdisk.New()
		d.Delay = func() time.Duration { return syncTime }
		g := NewLog(d, "the log", time.Second, func(error) {}, nil)
		g.MayQueue = func() bool { return true }
		ctx, stop := context.WithCancel(t.Context())
		go g.WriteQueued(ctx)
		began := time.Now()
		for index := range uint64(3) {
			synctest.Wait()
			require.NoError(t, g.StoreLog(memdisk.Entry(index+1, 1, 1, "v")))
		}
		require.Zero(t, time.Since(began), "raft does not wait for the disk")
		f(t, g, d, stop)
	})
}

func lastOn(d *memdisk.Disk) int {
	last, _ := d.LastIndex()
	return int(last)
}

func TestQueuedEntriesAreReadAtOnceAndSyncedTogether(t *testing.T) {
	runQueued(t, func(t *testing.T, g *Log, d *memdisk.Disk, _ func()) {
		g.Forget() // the entries must be readable without the cache
		var l raft.Log
		require.NoError(t, g.GetLog(1, &l))
		require.NoError(t, g.Read(3, &l))
		require.EqualValues(t, 3, l.Index)
		require.Zero(t, lastOn(d))
		require.NoError(t, g.AwaitSynced(1))
		require.Equal(t, 1, lastOn(d), "it waits for no later entry")
		require.NoError(t, g.AwaitSynced(2))
		require.Equal(t, 3, lastOn(d))
		require.Equal(t, 2, d.Writes)
	})
}

func TestTruncationsSnapshotsAndDirectWritesDrainTheWriteQueueFirst(t *testing.T) {
	for name, c := range map[string]struct {
		change func(g *Log) error
		last   int
	}{
		"a truncation":    {func(g *Log) error { return g.DeleteRange(3, 3) }, 2},
		"a configuration": {func(g *Log) error { return g.StoreLog(&raft.Log{Index: 4, Term: 1, Type: raft.LogConfiguration}) }, 4},
		"a snapshot":      {func(g *Log) error { g.Snapshot(3, 1); return nil }, 3},
		"an entry of a sole voter": {func(g *Log) error {
			g.MayQueue = func() bool { return false }
			return g.StoreLog(memdisk.Entry(4, 1, 1, "v"))
		}, 4},
	} {
		t.Run(name, func(t *testing.T) {
			runQueued(t, func(t *testing.T, g *Log, d *memdisk.Disk, _ func()) {
				require.NoError(t, c.change(g))
				require.Equal(t, c.last, lastOn(d))
				require.Len(t, d.Entries, c.last)
			})
		})
	}
}

func TestAwaitSyncedFailsAfterAFailedOrHungWrite(t *testing.T) {
	for _, hangs := range []bool{false, true} {
		runQueued(t, func(t *testing.T, g *Log, d *memdisk.Disk, _ func()) {
			hang := make(chan struct{})
			d.Mu.Lock()
			if d.Failing = syscall.EIO; hangs {
				d.Failing, d.Hang = nil, hang
			}
			d.Mu.Unlock()
			require.Error(t, g.AwaitSynced(2))
			close(hang)
			time.Sleep(time.Minute) // virtual
			require.Error(t, g.AwaitSynced(2))
			require.Error(t, g.StoreLog(memdisk.Entry(4, 1, 1, "v")))
			require.Equal(t, 2, d.Writes, "nothing is tried again")
		})
	}
}

func TestStoppedLogWriterDrainsItsQueueFirst(t *testing.T) {
	runQueued(t, func(t *testing.T, g *Log, d *memdisk.Disk, stop func()) {
		stop()
		require.NoError(t, g.AwaitSynced(3))
		synctest.Wait()
		require.NoError(t, g.StoreLog(memdisk.Entry(4, 1, 1, "v")))
		require.Equal(t, 4, lastOn(d), "StoreLogs writes by itself then")
	})
}
