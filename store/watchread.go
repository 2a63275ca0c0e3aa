package store

import (
	"sort"

	"trivet/trivetpb"
)

// readChanges and readBytes limit how much of the history a watcher that has fallen behind reads
// under one read lock. So the writer waits for it for at most some 50 µs. They also limit how much
// the watcher holds.
const (
	readChanges = 1024
	readBytes   = 1 << 20
)

// read brings a watcher that reads the history forward: either to a link in its group's chain, or
// by a part of the history, whose frames it adds to w.backlog. An error is final.
func (w *Watcher) read() error {
	w.store.mu.RLock()
	defer w.store.mu.RUnlock()
	st := w.store.state
	if w.seen < st.compactRevision {
		return compactedWatch(w.seen+1, st)
	}
	if w.seen > st.revision {
		// Only possible if the state was replaced by an older one.
		return futureWatch(w.seen+1, st)
	}
	if g := w.group; w.part == nil && w.sub == 0 && w.seen >= g.gone {
		w.at = g.oldest // Next skips the frames that were already returned
		return nil
	}

	// All these changes are after the compact revision, so they have their Prev.
	changes := &st.history.changes
	i := sort.Search(changes.n, func(i int) bool {
		v := changes.at(i).v
		return v.Mod > w.seen+1 || (v.Mod == w.seen+1 && v.Sub >= w.sub)
	})
	end := min(changes.n, i+w.store.watches.readChanges)
	for bytes := int64(0); i < end && bytes < readBytes; i++ {
		c := changes.at(i)
		if c.v.Mod != w.seen+1 {
			w.finish()
		}
		w.sub = c.v.Sub + 1
		if !w.group.holds(c.chain.Key()) {
			continue
		}
		if w.part == nil {
			w.part = newFrame(c.v.Mod)
		}
		e := newEvent(c)
		w.part.add(e)
		bytes += e.bytes()
	}
	// The revision is complete if there is no further change, or if the next change is of a later
	// one.
	if w.sub > 0 && (i == changes.n || changes.at(i).v.Mod != w.seen+1) {
		w.finish()
	}
	return nil
}

// finish ends the revision that the watcher was reading.
func (w *Watcher) finish() {
	if w.part != nil {
		w.backlog = append(w.backlog, w.part)
	}
	w.seen++
	w.sub, w.part = 0, nil
}

func compactedWatch(from uint64, st *state) *trivetpb.Problem {
	p := problemf(trivetpb.Code_COMPACTED, "revision %d has been compacted; changes are available after revision %d", from, st.compactRevision)
	p.Revision, p.CompactRevision = st.revision, st.compactRevision
	return p
}

func futureWatch(from uint64, st *state) *trivetpb.Problem {
	p := problemf(trivetpb.Code_FUTURE_REVISION, "revision %d is beyond the next one, %d", from, st.revision+1)
	p.Revision = st.revision
	return p
}
