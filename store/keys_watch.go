package store

import (
	"trivet/internal/trivetpb"
	"trivet/store/internal/watch"
)

type (
	// Watcher iterates over the changes to a key range. It returns each revision that changed the range exactly
	// once, in order, until it fails. It is not safe for concurrent use, and must be closed.
	Watcher = watch.Watcher
	// Frame holds one revision's changes to a watched range, in order. It is immutable.
	Frame = watch.Frame
	// Event is a change to one key.
	Event = watch.Event
)

// FrameEncodings is the number of encodings that a Frame can cache for the HTTP API.
const FrameEncodings = watch.FrameEncodings

// Watch watches a range from a revision, or from the next one for 0. A nil range means all keys;
// the range is not retained. The error is a *trivetpb.Problem: COMPACTED, FUTURE_REVISION beyond
// the next revision, or NOT_FRESH while the Store is Loading.
func (s *Store) Watch(keys *trivetpb.KeyRange, from uint64) (*Watcher, error) {
	return s.watches.Watch(keys, from)
}

// Watchers returns the number of open watchers.
func (s *Store) Watchers() int { return s.watches.Watchers() }

// readHistory calls read under the read lock. It fails without waiting while the Store is Loading.
func (s *Store) readHistory(read func(watch.History) error) error {
	s.mu.rLockNow()
	defer s.mu.RUnlock()
	if s.Loading() {
		return NotLoaded()
	}
	return read(s.state.watchHistory())
}

func (st *state) watchHistory() watch.History {
	return watch.History{Revision: st.revision, CompactRevision: st.keys.compactRevision, Changes: &st.keys.history.changes}
}

// Len implements watch.Changes.
func (l *changeList) Len() int { return l.n }

// At implements watch.Changes.
func (l *changeList) At(i int) watch.Change {
	c := l.at(i)
	return watch.Change{Chain: c.chain, Version: c.v}
}
