package watch

import (
	"fmt"
	"sort"

	"trivet/internal/trivetpb"
)

// readChanges, readFrames and readBytes limit how much history a lagging watcher reads under one read lock, and
// how much it buffers. The writer thus waits about 50 µs at most, except for the one watcher that builds the
// event list of a large revision.
const (
	readChanges = 1024
	readFrames  = 128
	readBytes   = 1 << 20
)

// read advances a lagging watcher. It either rejoins the group's chain, or appends the next part of the history
// to w.backlog. An error is permanent.
func (w *Watcher) read() error {
	h := w.hub
	h.catchingUp <- struct{}{}
	defer func() { <-h.catchingUp }()
	return h.readHistory(w.readFrom)
}

// readFrom is the part of read that runs under the store's read lock.
func (w *Watcher) readFrom(history History) error {
	h := w.hub
	if w.seen < history.CompactRevision {
		return compactedWatch(w.seen+1, history)
	}
	if w.seen > history.Revision {
		// Only possible if the state was replaced by an older one.
		return futureWatch(w.seen+1, history)
	}
	if g := w.group; w.seen >= g.evictedThrough {
		w.at = g.oldest // Next skips the frames that were already returned
		return nil
	}

	// These changes are newer than the compact revision, so their Prev is intact.
	changes := history.Changes
	i := sort.Search(changes.Len(), func(i int) bool { return changes.At(i).Version.Mod > w.seen })
	end := min(changes.Len(), i+h.Limits.ReadChanges)
	for bytes := int64(0); i < end && bytes < readBytes && len(w.backlog) < readFrames; {
		revision := changes.At(i).Version.Mod
		w.seen = revision
		if last := i + h.Limits.ReadChanges; last < changes.Len() && changes.At(last).Version.Mod == revision {
			h.mu.Lock()
			w.backlog = append(w.backlog, h.eventsOf(changes, i).frameFor(w.group))
			h.mu.Unlock()
			break
		}
		var f *Frame
		for ; i < changes.Len() && changes.At(i).Version.Mod == revision; i++ {
			if c := changes.At(i); w.group.contains(c.Chain.Key()) {
				if f == nil {
					f = newFrame(revision)
				}
				f.add(newEvent(c))
			}
		}
		if f != nil {
			w.backlog = append(w.backlog, f)
			bytes += f.bytes
		}
	}
	return nil
}

func compactedWatch(from uint64, history History) *trivetpb.Problem {
	return &trivetpb.Problem{
		Code: trivetpb.Code_COMPACTED, Revision: history.Revision, CompactRevision: history.CompactRevision,
		Detail: fmt.Sprintf("revision %d has been compacted; changes are available after revision %d", from, history.CompactRevision),
	}
}

func futureWatch(from uint64, history History) *trivetpb.Problem {
	return &trivetpb.Problem{
		Code: trivetpb.Code_FUTURE_REVISION, Revision: history.Revision,
		Detail: fmt.Sprintf("revision %d is beyond the next one, %d", from, history.Revision+1),
	}
}
