package watch

import "trivet/internal/trivetpb"

// Watcher iterates over the changes to a key range. It returns each revision that changed the range exactly
// once, in order, until it fails.
//
// It buffers about readBytes of history, and shares the events of large revisions with other watchers. It
// blocks neither writes nor compaction, and fails with COMPACTED if it falls behind the retained history.
//
// A Watcher is not safe for concurrent use, and must be closed.
type Watcher struct {
	hub   *Hub
	group *group

	// at is the link after the last frame returned, or nil while the watcher reads the history.
	at *link
	// seen is the last revision that was read from the history. It is used while at is nil.
	seen uint64
	// backlog holds the frames that were read from the history but not returned yet.
	backlog []*Frame
	through uint64

	// callbackIndex is the watcher's index in its group's callbacks, if it is among them. It is guarded by the group's
	// mu.
	callbackIndex int

	opened uint64
	err    error // sticky
	closed bool
}

// Watch opens a watcher of a range from a revision, or from the next one for 0.
func (h *Hub) Watch(keys *trivetpb.KeyRange, from uint64) (w *Watcher, err error) {
	// The store's lock excludes the writer, so the watcher misses no change between entries.
	err = h.readHistory(func(history History) error {
		switch {
		case from == 0:
			from = history.Revision + 1
		case from == 1 && history.CompactRevision == 1:
			from = 2 // revision 1 is the empty store, and has no changes
		case from > history.Revision+1:
			return futureWatch(from, history)
		case from <= history.CompactRevision:
			return compactedWatch(from, history)
		}
		w = &Watcher{hub: h, group: h.join(keys, history.Revision), seen: from - 1, through: from - 1, opened: history.Revision}
		if from > history.Revision {
			w.at = w.group.tail
		}
		return nil
	})
	return w, err
}

// Opened returns the store's revision when the watcher was opened.
func (w *Watcher) Opened() uint64 { return w.opened }

// Sharing returns the number of watchers of exactly the same range, including this one.
func (w *Watcher) Sharing() int { return int(w.group.members.Load()) }

// Through returns a revision up to which all changes have been returned.
func (w *Watcher) Through() uint64 { return w.through }

// Next returns the next frame without waiting for new changes. If it returns nil, all changes up to Through
// have been returned, and Ready signals when there are more. A watcher that has fallen behind waits for its
// turn to read the history, and briefly takes the store's read lock.
//
// An error is permanent. It is a *trivetpb.Problem: COMPACTED, FUTURE_REVISION if the store was rolled back, or
// NOT_FRESH if it is loading a snapshot.
func (w *Watcher) Next() (*Frame, error) {
	for {
		if len(w.backlog) > 0 {
			f := w.backlog[0]
			w.backlog[0] = nil
			w.backlog = w.backlog[1:]
			w.through = f.Revision
			if len(f.withEvents().Events) == 0 { // a large revision that did not change the range
				continue
			}
			return f, nil
		}
		w.backlog = nil
		if w.at == nil {
			w.through = max(w.through, w.seen)
			if w.err == nil {
				w.err = w.read()
			}
			if w.err != nil {
				return nil, w.err
			}
			continue
		}
		// Load the revision before the frame, or through could skip a change; see the package documentation.
		revision := w.hub.revision.Load()
		f := w.at.frame.Load()
		switch {
		case f == nil:
			w.through = max(w.through, revision)
			return nil, nil
		case f == lostFrame:
			w.seen = max(w.through, w.at.lost-1)
			w.at = nil
		case f.Revision <= w.through:
			w.at = f.after
		default:
			w.at = f.after
			w.through = f.Revision
			return f.withEvents(), nil
		}
	}
}

// SamePosition reports whether both watchers are at the same position, so that Next would return the same frames. It
// is false while either reads the history. The calling goroutine must own both.
func (w *Watcher) SamePosition(other *Watcher) bool {
	return w.linked() && other.linked() && w.at == other.at && w.through == other.through
}

// SkipTo advances w past the frames that other has returned since SamePosition was true. The calling goroutine
// must own both.
func (w *Watcher) SkipTo(other *Watcher) {
	w.at, w.through, w.err = other.at, other.through, other.err
	if !other.linked() { // other has fallen behind meanwhile
		w.at, w.seen = nil, w.through
	}
}

// linked reports whether the next frame comes from the group's chain rather than the history.
func (w *Watcher) linked() bool { return w.at != nil && len(w.backlog) == 0 }

// Idle reports whether the watcher is caught up, so that Next would return nil. If so, it advances Through to
// the current revision. It does not lock.
func (w *Watcher) Idle() bool {
	if !w.linked() {
		return false
	}
	revision := w.hub.revision.Load() // before the frame, as in Next
	if w.at.frame.Load() != nil {
		return false
	}
	w.through = max(w.through, revision)
	return true
}

// Ready returns a channel that is closed when Next may have something to return. Call it only after Next has
// returned nil.
func (w *Watcher) Ready() <-chan struct{} {
	if w.at == nil {
		return alwaysReady
	}
	g := w.group
	g.mu.Lock()
	defer g.mu.Unlock()
	// The writer links a frame before it locks g.mu to collect waiters. So either this load sees the frame, or
	// the writer sees the channel.
	if w.at.frame.Load() != nil {
		return alwaysReady
	}
	if g.ready == nil {
		g.ready = make(chan struct{})
	}
	return g.ready
}

// Notify is an alternative to Ready for a goroutine that serves many watchers. It calls wake once, when Next
// may have something to return. Call it only after Next has returned nil, and not again until wake is called.
// wake must not block, and may be called during or shortly after Close.
func (w *Watcher) Notify(wake func()) {
	if g := w.group; w.at != nil {
		g.mu.Lock()
		registered := w.at.frame.Load() == nil // checked under g.mu, for the same reason as in Ready
		if registered {
			w.callbackIndex, g.callbacks = len(g.callbacks), append(g.callbacks, callback{w, wake})
		}
		g.mu.Unlock()
		if registered {
			return
		}
	}
	wake()
}

var alwaysReady = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// Close releases the watcher, which must not be used afterwards. It is idempotent.
func (w *Watcher) Close() {
	if !w.closed {
		w.closed = true
		w.group.forget(w)
		w.hub.leave(w.group)
	}
}
