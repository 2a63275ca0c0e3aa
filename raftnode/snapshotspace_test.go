package raftnode

import (
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/memdisk"
)

// TestASnapshotIsBeingWrittenUntilItsSinkEnds: raft ends a sink that has ended already, and may take the leader's beside its own.
func TestASnapshotIsBeingWrittenUntilItsSinkEnds(t *testing.T) {
	dir := t.TempDir()
	inner, err := openSnapshots(dir, slog.New(slog.DiscardHandler), hclog.NewNullLogger())
	require.NoError(t, err)
	n := &Node{snaps: &snapshotStore{SnapshotStore: inner, where: filepath.Join(dir, "snapshots"), taken: func(uint64, uint64) {}}}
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

// TestOnlyRemovedSnapshotsLoseTheirSpace: the space of old ones is given back a little at a time, and all that are kept stay whole.
func TestOnlyRemovedSnapshotsLoseTheirSpace(t *testing.T) {
	dir := t.TempDir()
	inner, err := openSnapshots(dir, slog.New(slog.DiscardHandler), hclog.NewNullLogger())
	require.NoError(t, err)
	var shrinking sync.WaitGroup
	s := &snapshotStore{
		SnapshotStore: inner, where: filepath.Join(dir, "snapshots"), taken: func(uint64, uint64) {},
		spawn: func(f func()) bool { shrinking.Go(f); return true },
	}
	state := make([]byte, 9<<20)
	var reader io.ReadCloser
	for index := uint64(1); index <= 4; index++ {
		sink, err := s.Create(1, index, 1, raft.Configuration{}, 0, nil)
		require.NoError(t, err)
		_, err = sink.Write(state)
		require.NoError(t, err)
		require.NoError(t, sink.Close())
		if index == 1 {
			metas, err := s.List()
			require.NoError(t, err)
			_, reader, err = s.Open(metas[0].ID)
			require.NoError(t, err)
		}
	}
	shrinking.Wait()
	n, err := io.Copy(io.Discard, reader)
	require.NoError(t, err)
	require.EqualValues(t, len(state), n, "the first snapshot was removed, and is still sent to somebody")
	require.NoError(t, reader.Close())
	require.Empty(t, s.readers)
	kept, err := filepath.Glob(filepath.Join(s.where, "*", "state.bin"))
	require.NoError(t, err)
	require.Len(t, kept, retainSnapshots)
	for _, path := range kept {
		info, err := os.Stat(path)
		require.NoError(t, err)
		require.EqualValues(t, len(state), info.Size(), path)
	}
}

// A deposed leader may still try to send its own snapshot while it restores a newer one.
func TestOnlyTheNewestSnapshotIsReportedAsUnopened(t *testing.T) {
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
		_, _, err := s.Open(id)
		require.Error(t, err)
	}
	require.Len(t, reported, 1)
	require.ErrorContains(t, reported[0], ids[1])
}
