package store

import (
	"container/list"
	"sync"

	"trivet/internal/sizing"
	"trivet/store/internal/watch"
)

// SetMemoryLimit sizes what this Store holds in addition to the replicated state: frames for watchers, and
// compacted versions for slow readers. It must be called before the Store is used.
func (s *Store) SetMemoryLimit(bytes uint64) {
	s.watches.Limits.RingBytes = int64(sizing.Scale(watch.RingBytes, bytes))
	s.readers.limit = bytes / 8
}

// PinnedBytes returns the size of the changes that were compacted since the View was opened. They
// stay in memory until it is closed.
func (v *View) PinnedBytes() uint64 { return v.state.keys.pins.compacted.Load() - v.compacted }

// A Reader holds a View for as long as a client takes to receive a response.
type Reader interface {
	// Evict aborts the response, so that the View is closed soon. It must not block.
	Evict()
}

// Evictable makes the Store evict r if v pins more than an eighth of the memory limit, or a dropped state. It
// does nothing if the Store has no memory limit.
func (s *Store) Evictable(v *View, r Reader) {
	all := &s.readers
	if all.limit == 0 {
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	if v.state.keys.pins.dropped.Load() { // the state was dropped after v was opened
		r.Evict()
		return
	}
	v.readers, v.reader = all, all.open.PushBack(viewReader{v, r})
}

// readers tracks the open Views that are evictable.
type readers struct {
	limit uint64 // in bytes; 0 for none
	// checked is pins.compacted at the last check. It belongs to the writer.
	checked uint64

	mu   sync.Mutex
	open list.List // of viewReader
}

type viewReader struct {
	view *View
	Reader
}

func (r *readers) forget(v *View) {
	if r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.open.Remove(v.reader)
	}
}

// evict evicts the readers that pin too much. A View of a replaced state pins all of that state.
func (r *readers) evict(current *state, replaced bool) {
	compacted := current.keys.pins.compacted.Load()
	if r.limit == 0 || !replaced && compacted-r.checked < r.limit/16 {
		return
	}
	r.checked = compacted
	r.mu.Lock()
	defer r.mu.Unlock()
	for e := r.open.Front(); e != nil; {
		reader := e.Value.(viewReader)
		v := reader.view
		e = e.Next()
		pinned := v.PinnedBytes()
		if v.state != current {
			pinned += v.stats.Bytes + v.stats.HistoryBytes
		}
		if pinned > r.limit || v.state.keys.pins.dropped.Load() {
			r.open.Remove(v.reader)
			reader.Evict()
		}
	}
}
