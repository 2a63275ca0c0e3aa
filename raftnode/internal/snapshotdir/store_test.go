package snapshotdir

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/memdisk"
)

// raft may end a sink twice, and may receive the leader's snapshot while it writes its own.
func TestSnapshotCountsAsInProgressUntilItsSinkEnds(t *testing.T) {
	s := &Store{SnapshotStore: open(t, t.TempDir()), Context: t.Context(), Taken: func(uint64, uint64) {}}
	require.False(t, s.Writing())
	own, err := s.Create(1, 1, 1, raft.Configuration{}, 0, nil)
	require.NoError(t, err)
	require.True(t, s.Writing())
	leaders, err := s.Create(1, 2, 1, raft.Configuration{}, 0, nil)
	require.NoError(t, err)
	require.NoError(t, own.Close())
	require.NoError(t, own.Close())
	require.True(t, s.Writing())
	require.NoError(t, leaders.Cancel())
	require.NoError(t, leaders.Cancel())
	require.False(t, s.Writing())
	require.Zero(t, s.writing.Load())
}

// A deposed leader may still try to send its own snapshot while it restores a newer one.
func TestOpenFailureIsReportedOnlyForTheNewestSnapshot(t *testing.T) {
	var reported []error
	s := &Store{
		SnapshotStore: unopenable{memdisk.Snapshots{Disk: memdisk.New()}}, Context: t.Context(),
		Taken: func(uint64, uint64) {}, Unopened: func(err error) { reported = append(reported, err) },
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

// Stopping the member aborts the snapshot being written.
func TestAStopDoesNotWaitForASnapshot(t *testing.T) {
	errStopped := errors.New("stopped")
	ctx, stop := context.WithCancelCause(t.Context())
	sink := &countingSink{SnapshotSink: discardSink{}, store: &Store{Context: ctx}}
	_, err := sink.Write([]byte("x"))
	require.NoError(t, err)
	stop(errStopped)
	_, err = sink.Write([]byte("x"))
	require.True(t, errors.Is(err, errStopped))
}

type discardSink struct{ raft.SnapshotSink }

func (discardSink) Write(p []byte) (int, error) { return len(p), nil }

// unopenable is a snapshot store whose Open fails.
type unopenable struct{ raft.SnapshotStore }

func (unopenable) Open(string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	return nil, nil, errors.New("too many open files")
}
