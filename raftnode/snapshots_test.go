package raftnode

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/memdisk"
	"trivet/raftnode/internal/snapshotdir"
)

// raft may end a sink twice, and may receive the leader's snapshot while it writes its own.
func TestSnapshotCountsAsInProgressUntilItsSinkEnds(t *testing.T) {
	inner, err := snapshotdir.Open(t.TempDir(), testLog(t))
	require.NoError(t, err)
	defer inner.Close()
	n := &Node{snaps: &snapshotStore{SnapshotStore: inner, taken: func(uint64, uint64) {}}}
	require.False(t, n.WritesSnapshot())
	own, err := n.snaps.Create(1, 1, 1, raft.Configuration{}, 0, nil)
	require.NoError(t, err)
	require.True(t, n.WritesSnapshot())
	leaders, err := n.snaps.Create(1, 2, 1, raft.Configuration{}, 0, nil)
	require.NoError(t, err)
	require.NoError(t, own.Close())
	require.NoError(t, own.Close())
	require.True(t, n.WritesSnapshot())
	require.NoError(t, leaders.Cancel())
	require.NoError(t, leaders.Cancel())
	require.False(t, n.WritesSnapshot())
	require.Zero(t, n.snaps.writing.Load())
}

// A deposed leader may still try to send its own snapshot while it restores a newer one.
func TestOpenFailureIsReportedOnlyForTheNewestSnapshot(t *testing.T) {
	var reported []error
	s := &snapshotStore{
		SnapshotStore: unopenable{memdisk.Snapshots{Disk: memdisk.New()}, func() bool { return true }},
		taken:         func(uint64, uint64) {}, unopened: func(err error) { reported = append(reported, err) },
	}
	var ids []string
	for _, index := range []uint64{3, 9, 5} {
		sink, err := s.Create(raft.SnapshotVersionMax, index, 1, raft.Configuration{}, 1, nil)
		require.NoError(t, err)
		require.NoError(t, sink.Close())
		ids = append(ids, sink.ID())
	}
	for _, id := range ids {
		reported = nil
		_, _, err := s.Open(id)
		require.Error(t, err)
		if id == ids[1] {
			require.Equal(t, []error{err}, reported)
		} else {
			require.Empty(t, reported)
		}
	}
}

// openState finds the directory by a type assertion. Behind a wrapper, it would silently find none, and every
// snapshot would be written in full.
func TestPreviousSnapshotCanBeOpenedToCopyUnchangedParts(t *testing.T) {
	n, err := openAlone(t, snapshotted(t), nil)
	require.NoError(t, err)
	defer closeNode(t, n)
	snapshots, err := n.snaps.List()
	require.NoError(t, err)
	file := n.snaps.openState(snapshots[0].ID)
	require.NotNil(t, file)
	require.NoError(t, file.Close())
}
