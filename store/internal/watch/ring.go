package watch

import "sync/atomic"

// ringFrames and RingBytes limit the recent frames kept for all groups together. A limit per group would not
// bound memory: a megabyte for each of 10,000 groups is 10 GB. The ring covers the second or two by which a
// connection, the scheduler or a burst may delay a watcher, at 10,000 changes a second. A slower watcher reads
// the same events from the history, at a higher cost.
//
// The bytes cover the events, including values that compaction would have freed, and their encodings. Frames
// are evicted only when new ones arrive, so encodings that are cached later can push the total above the limit.
// Frame.Small returns false while the total exceeds twice the limit.
const (
	ringFrames = 16 << 10
	RingBytes  = 64 << 20
)

// frameRing evicts frames in FIFO order across all groups. The frames are in their groups' chains; the ring
// records only which group loses its oldest frame next.
type frameRing struct {
	// owners is a queue of each frame's group, oldest first.
	owners []*group
	first  int // the head of the queue in owners
	// bytes is the size of the frames' events and their encodings.
	bytes  atomic.Int64
	limits *Limits
}

func (r *frameRing) len() int { return len(r.owners) - r.first }

// push adds a group's newest frame, and evicts the oldest frames beyond the limits, but never the new one.
func (r *frameRing) push(g *group, f *Frame) {
	if r.first > 1024 && 2*r.first > len(r.owners) {
		n := copy(r.owners, r.owners[r.first:])
		clear(r.owners[n:])
		r.owners, r.first = r.owners[:n], 0
	}
	r.owners = append(r.owners, g)
	r.bytes.Add(f.bytes)
	for r.len() > r.limits.RingFrames || (r.bytes.Load() > r.limits.RingBytes && r.len() > 1) {
		r.pop()
	}
}

// pop evicts the oldest frame. Watchers that already hold it may keep using it.
func (r *frameRing) pop() {
	g := r.owners[r.first]
	r.owners[r.first] = nil
	r.first++
	at := g.oldest
	f := at.frame.Load()
	g.oldest, g.evictedThrough = f.after, f.Revision
	at.lose(f.Revision)
	r.bytes.Add(-f.bytes - f.encodedBytes.Swap(notCached))
}

// clear drops all frames.
func (r *frameRing) clear() {
	for r.len() > 0 {
		r.pop()
	}
	r.owners, r.first = nil, 0
}
