package watch

import (
	"encoding/binary"
	"runtime"
	"sync"
	"sync/atomic"
	"weak"

	"trivet/internal/trivetpb"
	"trivet/store/internal/keyindex"
)

// History is the store's retained changes. It is valid only while the store's lock is held.
type History struct {
	// Changes has all changes after CompactRevision, up to Revision.
	Revision, CompactRevision uint64
	Changes                   Changes
}

// Changes is a list of changes, in the order of their revisions.
type Changes interface {
	Len() int
	At(i int) Change
}

// Change is one version of a key.
type Change struct {
	Chain   *keyindex.Chain
	Version *keyindex.Version
}

// Limits bound the memory and work of a Hub. NewHub sets the defaults, which are described with the code that
// they limit.
type Limits struct {
	RingFrames     int
	RingBytes      int64
	ReadChanges    int
	SeparateEvents int
}

// Hub is the registry of watchers, grouped by range, with the frames of the latest changes.
type Hub struct {
	// Limits may be changed until the first watcher is opened.
	Limits Limits

	// revision and readHistory are the arguments of NewHub.
	revision    *atomic.Uint64
	readHistory func(read func(History) error) error

	// groupCount counts the groups. The writer reads it without mu, once per entry, which is safe because watchers
	// are opened under the store's lock.
	groupCount atomic.Int64
	// watchers counts the open watchers.
	watchers atomic.Int64
	// catchingUp has a slot for each watcher that is reading the history. Thousands that resume at once
	// would otherwise keep the writer from the store's lock and from the CPU.
	catchingUp chan struct{}

	mu sync.Mutex
	// groups has the groups by groupID. index finds the same groups by key.
	groups map[string]*group
	index  index
	ring   frameRing
	// large has the events of large revisions, for as long as any frame refers to them.
	large map[uint64]weak.Pointer[revisionEvents]
	// published is the last revision whose frames were linked. It is maintained only while there are groups.
	published uint64
	// touched lists the groups with a pending frame. found is scratch space.
	touched []*group
	found   []*group

	// woken lists the channels that Wake will close, and toNotify the callbacks that it will run. The writer
	// owns both.
	woken    []chan struct{}
	toNotify [][]callback
}

// NewHub returns a Hub for a store. revision is the store's current revision, which the writer raises only after
// Publish. readHistory must call read under the store's read lock, or return an error if the store has no state.
func NewHub(revision *atomic.Uint64, readHistory func(read func(History) error) error) *Hub {
	h := &Hub{
		Limits:      Limits{RingFrames: ringFrames, RingBytes: RingBytes, ReadChanges: readChanges, SeparateEvents: maxSeparateEvents},
		revision:    revision,
		readHistory: readHistory,
		catchingUp:  make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)),
		groups:      map[string]*group{},
		large:       map[uint64]weak.Pointer[revisionEvents]{},
	}
	h.ring.limits = &h.Limits
	return h
}

// groupID encodes a range as a unique string.
func groupID(keys *trivetpb.KeyRange) string {
	b := binary.AppendUvarint(nil, uint64(len(keys.GetStart())))
	b = append(b, keys.GetStart()...)
	return string(append(b, keys.GetEnd()...))
}

// group is shared by all watchers of one range.
type group struct {
	id         string
	start, end string       // an empty end means no bound
	members    atomic.Int32 // changed only under Hub.mu

	// The chain of frames runs from oldest to tail, where the next frame will be linked, and has all frames
	// newer than evictedThrough. The writer modifies these fields under the store's lock and Hub.mu, and
	// reading them requires the store's read lock. Watchers follow the links themselves without a lock.
	oldest, tail   *link
	evictedThrough uint64
	pending        *Frame // the frame that Publish is building

	// mu guards the waiters for the next frame: ready, which is nil without waiters, and callbacks.
	mu        sync.Mutex
	ready     chan struct{}
	callbacks []callback
}

// callback is a pending call of Watcher.Notify.
type callback struct {
	watcher *Watcher
	wake    func()
}

// forget removes a watcher from the callbacks, if it is among them.
func (g *group) forget(w *Watcher) {
	g.mu.Lock()
	defer g.mu.Unlock()
	last := len(g.callbacks) - 1
	if w.callbackIndex > last || g.callbacks[w.callbackIndex].watcher != w {
		return
	}
	g.callbacks[w.callbackIndex], g.callbacks[last].watcher.callbackIndex = g.callbacks[last], w.callbackIndex
	g.callbacks[last] = callback{}
	g.callbacks = g.callbacks[:last]
}

// contains reports whether the key is in the group's range.
func (g *group) contains(key string) bool {
	return key >= g.start && (g.end == "" || key < g.end)
}

// join adds a watcher to the range's group, and creates the group if needed. The caller must hold the store's
// lock, at least for reading, and pass the current revision.
func (h *Hub) join(keys *trivetpb.KeyRange, revision uint64) *group {
	id := groupID(keys)
	h.mu.Lock()
	defer h.mu.Unlock()
	g, ok := h.groups[id]
	if !ok {
		at := new(link)
		g = &group{
			id:    id,
			start: string(keys.GetStart()), end: string(keys.GetEnd()),
			oldest: at, tail: at, evictedThrough: revision,
		}
		h.groups[id] = g
		h.index.add(g)
		if h.groupCount.Add(1) == 1 {
			h.published = revision
		}
	}
	g.members.Add(1)
	h.watchers.Add(1)
	return g
}

// leave removes a watcher from its group.
func (h *Hub) leave(g *group) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.watchers.Add(-1)
	if g.members.Add(-1) > 0 {
		return
	}
	h.found = nil // its backing array may still point to the group
	delete(h.groups, g.id)
	h.index.remove(g)
	if h.groupCount.Add(-1) == 0 {
		h.ring.clear() // Publish, which evicts old frames, does nothing without groups
	}
}

// Publish builds and links the frames of all changes since the last call. The caller must hold the write lock.
func (h *Hub) Publish(history History) {
	if h.groupCount.Load() == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	changes := history.Changes
	i := changes.Len()
	for i > 0 && changes.At(i-1).Version.Mod > h.published {
		i--
	}
	for i < changes.Len() {
		revision, first, events := changes.At(i).Version.Mod, i, 0
		for ; i < changes.Len() && changes.At(i).Version.Mod == revision; i++ {
			c := changes.At(i)
			h.found = h.index.find(c.Chain.Key(), h.found[:0])
			if events += len(h.found); events > h.Limits.SeparateEvents+int(h.groupCount.Load())*groupEvents {
				i = h.publishLarge(changes, first)
				break
			}
			for _, g := range h.found {
				if g.pending == nil {
					g.pending = newFrame(revision)
					h.touched = append(h.touched, g)
				}
				g.pending.add(newEvent(c))
			}
		}
		h.link()
		h.published = revision
	}
	h.published = history.Revision
}

// link appends the pending frames to their groups' chains.
func (h *Hub) link() {
	for i, g := range h.touched {
		f := g.pending
		f.after, f.ring = new(link), &h.ring
		at := g.tail
		g.tail, g.pending = f.after, nil
		at.frame.Store(f)
		h.ring.push(g, f)
		h.queueWake(g)
		h.touched[i] = nil
	}
	h.touched = h.touched[:0]
}

// queueWake moves the group's waiters to the lists that Wake processes.
func (h *Hub) queueWake(g *group) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ready != nil {
		h.woken = append(h.woken, g.ready)
		g.ready = nil
	}
	if len(g.callbacks) > 0 {
		h.toNotify = append(h.toNotify, g.callbacks)
		g.callbacks = nil
	}
}

// Wake wakes the queued waiters. The writer calls it after releasing the store's lock, because waking a hundred
// goroutines takes longer than applying many entries.
func (h *Hub) Wake() {
	for i, ready := range h.woken {
		close(ready)
		h.woken[i] = nil
	}
	for i, callbacks := range h.toNotify {
		for _, s := range callbacks {
			s.wake()
		}
		h.toNotify[i] = nil
	}
	h.woken, h.toNotify = h.woken[:0], h.toNotify[:0]
}

// Reset is called under the write lock when the state is replaced. It cuts every chain of frames, so each
// watcher resumes from the new state's history, or fails if that does not reach back far enough. If the state
// is replaced in the middle of an entry, the changes of the entry's earlier commands were never published, and
// watchers look for them in the new history too.
func (h *Hub) Reset(history History) {
	h.mu.Lock()
	defer h.mu.Unlock()
	clear(h.large)
	if h.groupCount.Load() == 0 {
		return
	}
	h.ring.clear()
	for _, g := range h.groups {
		g.tail.lose(h.published + 1)
		g.tail = new(link)
		g.oldest, g.evictedThrough = g.tail, history.Revision
		h.queueWake(g)
	}
	h.published = history.Revision
}

// DropFrames frees the values that frames share with a dropped state. The caller must hold the write lock.
func (h *Hub) DropFrames() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ring.clear()
}

// Watchers returns the number of open watchers.
func (h *Hub) Watchers() int { return int(h.watchers.Load()) }

// Retained returns the number of recent frames that are kept, and their size. It is for tests.
func (h *Hub) Retained() (frames int, bytes int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ring.len(), h.ring.bytes.Load()
}

// Empty reports whether nothing is left of any watcher or frame. It is for tests.
func (h *Hub) Empty() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.watchers.Load() == 0 && h.groupCount.Load() == 0 && len(h.groups) == 0 &&
		len(h.index.root.nodes) == 0 && h.index.ranges.root == nil && h.ring.len() == 0 && h.ring.bytes.Load() == 0
}
