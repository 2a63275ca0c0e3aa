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
	// file is a snapshot of the current state, or nil before the first entry.
	file []byte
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
	for i, result := range want {
		if result.Problem != nil && before.Settings.Level >= levels.CleanRefusals {
			require.Equal(t, r.keysAfter(entry, i), r.keysAfter(entry, i+1), "command %d failed with %v, but changed a key", i, result.Problem)
		}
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
	r.file = file
	return file
}

// keyAndExpiry is what a failed command must not change of a key. It has no revisions, because overdue keys may
// expire in other revisions when a command names them.
type keyAndExpiry struct {
	value     string
	version   uint64
	evictable bool
	lease     LeaseInfo
}

// keysAfter returns the keys that the first n commands of an entry leave, if it follows r.file. The overdue keys are
// expired, which every entry does by itself while they are this few.
func (r *replicaSet) keysAfter(entry *trivetpb.Entry, n int) map[string]keyAndExpiry {
	s, first := New(), proto.CloneOf(entry)
	s.eagerWork, first.Commands = r.replayed.eagerWork, first.Commands[:n]
	require.NoError(r.t, s.Restore(bytes.NewReader(r.file)))
	apply(r.t, s, first)
	keys := map[string]keyAndExpiry{}
	for key, item := range liveItems(s) {
		lease, _ := s.Lease(item.Lease)
		keys[key] = keyAndExpiry{string(item.Value), item.Version, item.Evictable, lease}
	}
	return keys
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
