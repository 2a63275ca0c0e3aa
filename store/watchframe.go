package store

import (
	"math"
	"sync/atomic"

	"trivet/store/internal/keyindex"
)

// Event is the change of one key. It is a small value that points into the store's memory, and is
// copied under the lock under which it was read.
type Event struct {
	// Key is the key that changed.
	Key string
	v   *keyindex.Version
	// prev is the previous version, which may be a tombstone; nil if there was none. It is a copy
	// of v.Prev, which compaction clears later.
	prev *keyindex.Version
}

// newEvent makes the event of a change. It may read v.Prev only if that cannot be cleared at the
// same time. There are two cases. The writer calls it before the change is compacted. Or a reader
// calls it that holds the store's lock and has checked that the change's revision is greater than
// the compact one: cut, which clears Prev, runs under the write lock, and only for versions that
// are not newer than the compact revision. The previous version itself never changes except for its
// own Prev, which no Event uses.
func newEvent(c change) Event { return Event{Key: c.chain.Key(), v: c.v, prev: c.v.Prev()} }

// Deleted reports whether the key was deleted; otherwise it got a value.
func (e *Event) Deleted() bool { return !e.v.Live() }

// Expired reports whether the key was deleted because its lease ended, not by a command that named
// the key.
func (e *Event) Expired() bool { return e.Deleted() && e.v.Expired() }

// Revision returns the revision of the change.
func (e *Event) Revision() uint64 { return e.v.Mod }

// Item returns the item after the change. After a deletion only Key and ModRevision are set. Its
// value must not be changed.
func (e *Event) Item() Item {
	if e.Deleted() {
		return Item{Key: e.Key, Value: []byte{}, ModRevision: e.v.Mod}
	}
	return itemOf(e.Key, e.v)
}

// Prev returns the item before the change, and whether there was one.
func (e *Event) Prev() (Item, bool) {
	if !e.prev.Live() {
		return Item{}, false
	}
	return itemOf(e.Key, e.prev), true
}

// eventBytes is the size of an event beside the memory that it points to: more than its part of a
// frame, of a link and of the ring takes.
const eventBytes = 192

// bytes returns the memory that the event may keep from being freed by compaction.
func (e *Event) bytes() int64 {
	n := int64(eventBytes+len(e.Key)) + int64(e.v.ValueLen())
	if e.prev != nil {
		n += int64(e.prev.ValueLen())
	}
	return n
}

// FrameEncodings and EtcdFrameEncodings are the numbers of encodings that a Frame can cache for the
// HTTP and etcd APIs.
const (
	FrameEncodings     = 6
	EtcdFrameEncodings = 2
)

// Frame holds one revision's changes to a watched range, in order. It is immutable and safe for
// concurrent use.
type Frame struct {
	// Revision is the revision.
	Revision uint64
	// Events has the changes, at least one. They must not be changed.
	Events []Event

	one   [1]Event    // memory for Events: most frames have one
	late  *lateEvents // nil except in frames of large revisions: watchlarge.go
	after *link
	bytes int64 // size of the events

	// encoded has the encodings that Encoded keeps. kept is their size, or below zero if nothing is
	// to be kept any more.
	encoded [FrameEncodings + EtcdFrameEncodings]atomic.Pointer[[]byte]
	kept    atomic.Int64
	ring    *frameRing // counts what is kept; nil if nothing is kept
}

// notKept is so far below zero that no sum of encodings can get back to zero.
const notKept = math.MinInt64 / 2

func newFrame(revision uint64) *Frame {
	f := &Frame{Revision: revision}
	f.Events = f.one[:0]
	return f
}

func (f *Frame) add(e Event) {
	f.Events = append(f.Events, e)
	f.bytes += e.bytes()
}

// Encoded returns the result of encode for a kind below FrameEncodings+EtcdFrameEncodings. Shared
// frames cache it, although concurrent callers may each encode. The bytes must not be modified.
func (f *Frame) Encoded(kind int, encode func(*Frame) []byte) []byte {
	if b := f.encoded[kind].Load(); b != nil {
		return *b
	}
	b := encode(f)
	if f.ring == nil {
		return b
	}
	// Count it before keeping it. If the frame has left the ring meanwhile, the sum is far below
	// zero.
	if f.kept.Add(int64(len(b))) < 0 {
		return b
	}
	f.ring.bytes.Add(int64(len(b)))
	f.encoded[kind].Store(&b)
	return b
}

// Shared reports whether the frame caches its encodings for all watchers.
func (f *Frame) Shared() bool { return f.ring != nil && f.kept.Load() >= 0 }

// maxSmallFrameBytes is the size of the events of the largest frame that is Small.
const maxSmallFrameBytes = 64 << 10

// Small reports whether the frame is shared, and small enough to be encoded without reserving memory. No
// frame is while the encodings of all frames take too much.
func (f *Frame) Small() bool {
	return f.Shared() && f.late == nil && f.bytes <= maxSmallFrameBytes && f.ring.bytes.Load()/2 <= f.ring.maxBytes
}

// link connects two frames of a group. A watcher keeps only the link after the last frame that it
// has returned.
type link struct {
	// frame is the next frame: nil if there is none yet, lostFrame if the ring has dropped it.
	frame atomic.Pointer[Frame]
	// lost is set together with lostFrame, before it. No revision between the frame before this
	// link and this one has changed the range.
	lost uint64
}

// lostFrame stands for frames that were dropped.
var lostFrame = new(Frame)

// lose drops what follows. Watchers that are at this link continue with the history, from the
// revision on.
func (l *link) lose(revision uint64) {
	l.lost = revision
	l.frame.Store(lostFrame)
}
