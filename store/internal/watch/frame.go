package watch

import (
	"math"
	"sync/atomic"

	"trivet/store/internal/keyindex"
)

// Event is a change to one key. It is a small value that aliases the store's immutable data.
type Event struct {
	// Key is the key that changed.
	Key string
	v   *keyindex.Version
	// prev is the previous version, which may be a tombstone or nil. It is copied from v.Prev, which compaction
	// clears later.
	prev *keyindex.Version
}

// newEvent returns the event of a change. It reads v.Prev, so it must not race with compaction. The caller must either
// be the writer, before the change is compacted, or hold the store's lock and have checked that the change is
// newer than the compact revision. Events never follow the previous version's own Prev.
func newEvent(c Change) Event { return Event{Key: c.Chain.Key(), v: c.Version, prev: c.Version.Prev()} }

// Deleted reports whether the change is a deletion rather than a write.
func (e *Event) Deleted() bool { return !e.v.Live() }

// Expired reports whether the key was deleted because its lease expired.
func (e *Event) Expired() bool { return e.Deleted() && e.v.Expired() }

// Evicted reports whether the key was deleted to make room.
func (e *Event) Evicted() bool { return e.v.Evicted() }

// revision returns the revision of the change.
func (e *Event) revision() uint64 { return e.v.Mod }

// Item returns the item after the change. For a deletion, only Key and ModRevision are set. The value must not
// be modified.
func (e *Event) Item() keyindex.Item {
	if e.Deleted() {
		return keyindex.Item{Key: e.Key, Value: []byte{}, ModRevision: e.v.Mod}
	}
	return keyindex.ItemOf(e.Key, e.v)
}

// Prev returns the item before the change, and whether there was one.
func (e *Event) Prev() (keyindex.Item, bool) {
	if !e.prev.Live() {
		return keyindex.Item{}, false
	}
	return keyindex.ItemOf(e.Key, e.prev), true
}

// eventBytes is an upper bound on an event's overhead, including its share of a frame, a link and the ring.
const eventBytes = 192

// bytes estimates the memory that the event may keep alive after compaction.
func (e *Event) bytes() int64 {
	n := int64(eventBytes+len(e.Key)) + int64(e.v.ValueLen())
	if e.prev != nil {
		n += int64(e.prev.ValueLen())
	}
	return n
}

// FrameEncodings and etcdFrameEncodings are the numbers of encodings that a Frame can cache for the
// HTTP and etcd APIs.
const (
	FrameEncodings     = 6
	etcdFrameEncodings = 2
)

// Frame holds one revision's changes to a watched range, in order. It is immutable and safe for
// concurrent use.
type Frame struct {
	// Revision is the revision of all the frame's events.
	Revision uint64
	// Events holds at least one change. It must not be modified.
	Events []Event

	one   [1]Event    // backs Events in the common case of one event
	lazy  *lazyEvents // nil except in frames of large revisions: large.go
	after *link
	bytes int64 // the total size of the events

	// encoded caches the results of Encoded. encodedBytes is their total size, or negative once the frame has left the
	// ring and must cache no more.
	encoded      [FrameEncodings + etcdFrameEncodings]atomic.Pointer[[]byte]
	encodedBytes atomic.Int64
	ring         *frameRing // accounts for the cached encodings; nil if the frame caches none
}

// notCached is negative enough that adding the sizes of encodings never brings it back to zero.
const notCached = math.MinInt64 / 2

func newFrame(revision uint64) *Frame {
	f := &Frame{Revision: revision}
	f.Events = f.one[:0]
	return f
}

func (f *Frame) add(e Event) {
	f.Events = append(f.Events, e)
	f.bytes += e.bytes()
}

// Encoded returns the result of encode for a kind below FrameEncodings+etcdFrameEncodings. Shared
// frames cache it, although concurrent callers may each encode. The bytes must not be modified.
func (f *Frame) Encoded(kind int, encode func(*Frame) []byte) []byte {
	if b := f.encoded[kind].Load(); b != nil {
		return *b
	}
	b := encode(f)
	if f.ring == nil {
		return b
	}
	// Account for the encoding before caching it. The sum is negative if the frame has left the ring meanwhile.
	if f.encodedBytes.Add(int64(len(b))) < 0 {
		return b
	}
	f.ring.bytes.Add(int64(len(b)))
	f.encoded[kind].Store(&b)
	return b
}

// shared reports whether the frame caches its encodings for all watchers.
func (f *Frame) shared() bool { return f.ring != nil && f.encodedBytes.Load() >= 0 }

// maxSmallFrameBytes is the largest total size of events for which a frame can be Small.
const maxSmallFrameBytes = 64 << 10

// Small reports whether the frame is shared, and small enough to be encoded without reserving memory. It is
// false for every frame while the frames and their encodings exceed twice the ring's limit.
func (f *Frame) Small() bool {
	return f.shared() && f.lazy == nil && f.bytes <= maxSmallFrameBytes && f.ring.bytes.Load()/2 <= f.ring.limits.RingBytes
}

// link connects two frames of a group. A watcher holds only the link after the last frame that it returned.
type link struct {
	// frame is the next frame: nil if there is none yet, lostFrame if the ring has dropped it.
	frame atomic.Pointer[Frame]
	// lost is the revision at which to resume in the history. It is written before frame becomes lostFrame. The
	// range did not change between the previous frame and that revision.
	lost uint64
}

// lostFrame is the sentinel for dropped frames.
var lostFrame = new(Frame)

// lose cuts the chain at this link. Its watchers resume from the history at the given revision.
func (l *link) lose(revision uint64) {
	l.lost = revision
	l.frame.Store(lostFrame)
}
