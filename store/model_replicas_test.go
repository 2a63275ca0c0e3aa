package store

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// replicaSet applies one log to stores whose memory differs in the ways that it does among members.
type replicaSet struct {
	t *testing.T
	// replayed only applies entries. reloaded is replaced by its own snapshot after each. pinned has an
	// open view, which keeps compacted history in memory, and is defragmented.
	replayed, reloaded, pinned *Store
	pin                        *View
	pinRecords                 []byte
}

func newReplicaSet(t *testing.T, eagerWork uint64) *replicaSet {
	r := &replicaSet{t: t, replayed: New(), reloaded: New(), pinned: New()}
	r.replayed.eagerWork, r.reloaded.eagerWork, r.pinned.eagerWork = eagerWork, eagerWork, eagerWork
	r.movePin()
	t.Cleanup(func() { r.pin.Close() })
	return r
}

// apply requires that an entry has the same effect on all stores, and returns a snapshot of it.
func (r *replicaSet) apply(entry *trivetpb.Entry) (file []byte) {
	t, before := r.t, r.replayed.Stats()
	want := apply(t, r.replayed, proto.CloneOf(entry))                                             // stores retain parts of their input
	if before.Settings.Level != levels.QueueControl && r.replayed.Level() != levels.QueueControl { // see snapshots_leftovers.go
		require.Empty(t, changedTwice(r.replayed, before.Revision), "a key has two versions in one revision")
	}
	wantQueues, _ := r.replayed.Queues("", 100)
	for name, s := range map[string]*Store{"reloaded": r.reloaded, "pinned": r.pinned} {
		for i, got := range apply(t, s, proto.CloneOf(entry)) {
			require.True(t, proto.Equal(want[i], got), "command %d: %v when replayed, %v when %s", i, want[i], got, name)
		}
		if before.Settings.Level >= levels.Work { // the level from which work decides which commands are deferred
			require.Equal(t, r.replayed.Work(), s.Work(), "work when %s", name)
		}
		if s == r.reloaded {
			file = snapshotOf(t, s).Bytes()
			require.NoError(t, s.Restore(bytes.NewReader(file)))
		}
		require.Equal(t, r.replayed.Stats(), s.Stats(), name)
		queues, _ := s.Queues("", 100)
		require.Equal(t, wantQueues, queues, name)
	}
	return file
}

// movePin requires that the open view has not changed, and replaces it by a current one.
func (r *replicaSet) movePin() {
	if r.pin != nil {
		r.pinned.Defragment(func() bool { return true })
		require.Equal(r.t, r.pinRecords, rawRecords(r.t, r.pin))
		r.pin.Close()
	}
	var err error
	r.pin, err = r.pinned.View(0)
	require.NoError(r.t, err)
	r.pinRecords = recordsOf(r.t, r.replayed)
}
