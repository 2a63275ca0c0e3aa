package raftnode

import (
	"context"
	"errors"
	"maps"
	"time"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// mirror is a client's copy of a range, which it keeps current with one watch after another.
type mirror struct {
	*search
	keys *trivetpb.KeyRange
	// revisions has the revision of each key's last change, as of the revision through. It is nil until the range is read.
	revisions map[string]uint64
	through   uint64
}

// watchKeys follows a range until ctx is done, and resumes at any member after a pause. Every event must continue
// the copy, and the copy must match the member's state.
func (r *search) watchKeys(ctx context.Context) {
	rnd := newRandom(int64(r.seed))
	m := &mirror{search: r, keys: oneOf(rnd, new(trivetpb.KeyRange), &trivetpb.KeyRange{Start: []byte("counter"), End: []byte("doc0")})}
	upTo := func(d time.Duration) time.Duration { return time.Duration(rnd.Intn(int(r.scaled(d)))) }
	for ; ctx.Err() == nil; time.Sleep(upTo(200 * time.Millisecond)) { // virtual
		up := r.up()
		if len(up) == 0 {
			continue
		}
		n := oneOf(rnd, up...)
		if m.revisions == nil {
			m.revisions, m.through = m.read(n, 0)
			continue
		}
		err := m.follow(n, time.After(upTo(400*time.Millisecond))) // virtual
		if p, ok := errors.AsType[*trivetpb.Problem](err); ok && p.Code == trivetpb.Code_COMPACTED {
			if m.through >= p.CompactRevision {
				r.violation("a watch at %s that had reached revision %d failed with: %v", n.ID(), m.through, p)
			}
			m.revisions = nil
		} else if want, _ := m.read(n, m.through); want != nil && !maps.Equal(m.revisions, want) {
			r.violation("the events at %s lead to %v, but revision %d has %v", n.ID(), m.revisions, m.through, want)
			m.revisions = nil
		}
	}
}

// read returns the range at a revision, or at the current one for 0. It returns nil if the member lacks that revision.
func (m *mirror) read(n *Node, revision uint64) (revisions map[string]uint64, at uint64) {
	view, err := n.store.View(revision)
	if err != nil {
		return nil, 0
	}
	defer view.Close()
	revisions = map[string]uint64{}
	for item := range view.Range(m.keys, store.RangeOptions{}) {
		revisions[item.Key] = item.ModRevision
	}
	return revisions, view.Revision()
}

// follow applies the events of one watch until it fails or end fires.
func (m *mirror) follow(n *Node, end <-chan time.Time) error {
	w, err := n.store.Watch(m.keys, m.through+1)
	if err != nil {
		return err
	}
	defer w.Close()
	for {
		frame, err := w.Next()
		if err != nil {
			return err
		}
		if frame != nil {
			m.apply(n, frame)
			continue
		}
		m.through = w.Through()
		select {
		case <-w.Ready():
		case <-end:
			return nil
		}
	}
}

func (m *mirror) apply(n *Node, frame *store.Frame) {
	if frame.Revision <= m.through {
		m.violation("a watch at %s returned revision %d after %d", n.ID(), frame.Revision, m.through)
	}
	m.through = frame.Revision
	for i := range frame.Events {
		e := &frame.Events[i]
		if prev, _ := e.Prev(); prev.ModRevision != m.revisions[e.Key] {
			m.violation("a watch at %s changed %q from revision %d to %d, but its last event had revision %d", n.ID(), e.Key, prev.ModRevision, frame.Revision, m.revisions[e.Key])
		}
		if m.revisions[e.Key] = frame.Revision; e.Deleted() {
			delete(m.revisions, e.Key)
		}
	}
}
