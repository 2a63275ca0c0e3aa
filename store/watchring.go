package store

import "sync/atomic"

// ringFrames and ringBytes limit the frames that are kept for watchers that keep up, for all groups
// together. A limit for each group would not do: with ten thousand groups, a megabyte each would be
// gigabytes. The newest frames are kept, whatever group they belong to. They are for the second or
// two by which a connection, the scheduler or a burst may delay a watcher; with 10,000 changes a
// second, 16,384 frames last longer than that. A later watcher reads the history, which costs more
// but gives the same.
//
// The bytes are those of the events (values that the history would have freed) and of their
// encodings. Frames are dropped only when new ones come. So for a moment, encodings may take up to
// twice the limit.
const (
	ringFrames = 16 << 10
	ringBytes  = 64 << 20
)

// frameRing has the newest frames, oldest first. The frames themselves are in the chains of their
// groups; the ring only knows which group must drop its oldest frame next.
type frameRing struct {
	// owners is a queue with the group of each frame.
	owners []*watchGroup
	first  int // index in owners; everything before it is free
	// bytes is the size of the frames' events and their encodings.
	bytes atomic.Int64
	// maxFrames and maxBytes are the limits: the constants, unless a test changes them.
	maxFrames int
	maxBytes  int64
}

func (r *frameRing) len() int { return len(r.owners) - r.first }

// push adds the group's newest frame, and drops the oldest frames beyond the limits, but never the
// new one.
func (r *frameRing) push(g *watchGroup, f *Frame) {
	if r.first > 1024 && 2*r.first > len(r.owners) {
		n := copy(r.owners, r.owners[r.first:])
		clear(r.owners[n:])
		r.owners, r.first = r.owners[:n], 0
	}
	r.owners = append(r.owners, g)
	r.bytes.Add(f.bytes)
	for r.len() > r.maxFrames || (r.bytes.Load() > r.maxBytes && r.len() > 1) {
		r.pop()
	}
}

// pop drops the oldest frame. Watchers that already have it may go on using it.
func (r *frameRing) pop() {
	g := r.owners[r.first]
	r.owners[r.first] = nil
	r.first++
	at := g.oldest
	f := at.frame.Load()
	g.oldest, g.gone = f.after, f.Revision
	at.lose(f.Revision)
	r.bytes.Add(-f.bytes - f.kept.Swap(notKept))
}

// clear drops all frames.
func (r *frameRing) clear() {
	for r.len() > 0 {
		r.pop()
	}
	r.owners, r.first = nil, 0
}
