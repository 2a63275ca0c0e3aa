package raftstore

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/memdisk"
)

func largeCommand(index, term uint64) *raft.Log {
	return memdisk.Entry(index, term, term, strings.Repeat("v", 2*eagerBytes))
}

func TestLazyEntryLoadsOnlyDataOfTheSameIndexAndTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, failed := guarded(memdisk.New())
		g.Applied = func() uint64 { return 0 }
		lazy := g.Lazy(g.Applied, nil)
		stored := []*raft.Log{memdisk.Entry(1, 1, 1, "small"), largeCommand(2, 1), largeCommand(3, 1)}
		require.NoError(t, g.StoreLogs(stored))
		var read []*raft.Log
		for i, l := range stored {
			read = append(read, new(raft.Log))
			require.NoError(t, lazy.GetLog(l.Index, read[i]))
		}
		require.Less(t, Bytes(read), eagerBytes)
		loaded, err := g.LoadFirst(read, 3*eagerBytes)
		require.NoError(t, err)
		require.Equal(t, stored[:2], loaded)

		require.NoError(t, g.DeleteRange(3, 3))
		require.ErrorIs(t, lazy.GetLog(3, new(raft.Log)), raft.ErrLogNotFound)
		require.NoError(t, g.StoreLog(largeCommand(3, 2)))
		_, err = g.Load(read[2])
		require.ErrorIs(t, err, ErrGone)
		require.NoError(t, *failed)
	})
}

func TestShutdownAbortsADeletionThatAwaitsUnappliedEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, _ := guarded(memdisk.New())
		g.Applied = func() uint64 { return 0 }
		stop := make(chan struct{})
		g.Lazy(func() uint64 { return 1 }, stop)
		require.NoError(t, g.StoreLog(largeCommand(1, 1)))
		time.AfterFunc(time.Second, func() { close(stop) })
		g.Snapshot(9, 1)
		require.NoError(t, g.Read(1, new(raft.Log)))
	})
}
