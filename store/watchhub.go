package store

import (
	"encoding/binary"
	"runtime"
	"sync"
	"sync/atomic"
	"weak"

	"trivet/internal/trivetpb"
)

// watches is the registry of watchers, grouped by range, with the frames of the latest changes.
//
// # From a change to a frame
//
// The writer calls publish under the store's write lock, before compaction clears any Prev, and before the new
// revisions are visible. For each change, it finds the groups whose range contains the key (watchindex.go), and
// links one frame per revision to each. Large revisions take another path (watchlarge.go). Watchers are woken
// only after the lock is released. Therefore:
//
//   - A frame never contains an uncommitted or undone change, because failed commands are undone before
//     publish.
//   - A reader that sees revision R finds all frames up to R linked. A watcher that loads the revision and then
//     finds no next frame has returned everything up to that revision. Through relies on this.
//
// The writer never waits for a slow watcher. It takes mu, which watchers hold only while they open or close, or
// while they also hold the store's read lock. It also takes each group's mu, which is held for a few
// instructions.
//
// # From a frame to a watcher
//
// A watcher is only a position: a link in its group's chain of frames while it keeps up, and otherwise a
// revision. If its next frames are dropped from the chain, it reads the history (watchread.go) until it has
// caught up.
type watches struct {
	// present counts the groups. The writer reads it without mu, once per entry, which is safe because watchers
	// are opened under the store's lock.
	present atomic.Int64
	// watchers counts the open watchers.
	watchers atomic.Int64
	// catchingUp has a slot for each watcher that is reading the history. Thousands that resume at once
	// would otherwise keep the writer from the store's lock and from the CPU.
	catchingUp chan struct{}

	mu sync.Mutex
	// groups is sorted by groupID. index finds the same groups by key.
	groups sortedMap[string, *watchGroup]
	index  watchIndex
	ring   frameRing
	// large has the events of large revisions, for as long as any frame refers to them.
	large map[uint64]weak.Pointer[revisionEvents]
	// readChanges and maxSeparateEvents equal the constants of the same names, except in tests.
	readChanges, maxSeparateEvents int
	// published is the last revision whose frames were linked. It is maintained only while there are groups.
	published uint64
	// touched lists the groups with a pending frame. found is scratch space.
	touched []*watchGroup
	found   []*watchGroup

	// woken lists the channels that wake will close, and toNotify the callbacks that it will run. The writer
	// owns both.
	woken    []chan struct{}
	toNotify [][]sleeper
}

func newWatches() watches {
	return watches{
		catchingUp:  make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)),
		large:       map[uint64]weak.Pointer[revisionEvents]{},
		readChanges: readChanges, maxSeparateEvents: maxSeparateEvents, ring: frameRing{maxFrames: ringFrames, maxBytes: ringBytes},
	}
}

// groupID encodes a range as a unique string.
func groupID(keys *trivetpb.KeyRange) string {
	b := binary.AppendUvarint(nil, uint64(len(keys.GetStart())))
	b = append(b, keys.GetStart()...)
	return string(append(b, keys.GetEnd()...))
}

// watchGroup is shared by all watchers of one range.
type watchGroup struct {
	id         string
	start, end string       // an empty end means no bound
	members    atomic.Int32 // changed only under watches.mu

	// The chain of frames runs from oldest to tail, where the next frame will be linked, and has all frames
	// newer than revision gone. The writer modifies these fields under the store's lock and watches.mu, and
	// reading them requires the store's read lock. Watchers follow the links themselves without a lock.
	oldest, tail *link
	gone         uint64
	pending      *Frame // the frame that publish is building

	// mu guards the waiters for the next frame: ready, which is nil without waiters, and sleepers.
	mu       sync.Mutex
	ready    chan struct{}
	sleepers []sleeper
}

// sleeper is a pending call of Watcher.Notify.
type sleeper struct {
	watcher *Watcher
	wake    func()
}

// forget removes a watcher from the sleepers, if it is among them.
func (g *watchGroup) forget(w *Watcher) {
	g.mu.Lock()
	defer g.mu.Unlock()
	last := len(g.sleepers) - 1
	if w.place > last || g.sleepers[w.place].watcher != w {
		return
	}
	g.sleepers[w.place], g.sleepers[last].watcher.place = g.sleepers[last], w.place
	g.sleepers[last] = sleeper{}
	g.sleepers = g.sleepers[:last]
}

// holds reports whether the key is in the group's range.
func (g *watchGroup) holds(key string) bool {
	return key >= g.start && (g.end == "" || key < g.end)
}

// join adds a watcher to the range's group, and creates the group if needed. The caller must hold the store's
// lock, at least for reading, and pass the current revision.
func (h *watches) join(keys *trivetpb.KeyRange, revision uint64) *watchGroup {
	id := groupID(keys)
	h.mu.Lock()
	defer h.mu.Unlock()
	g, ok := btreeOf(&h.groups).Get(id)
	if !ok {
		at := new(link)
		g = &watchGroup{
			id:    id,
			start: string(keys.GetStart()), end: string(keys.GetEnd()),
			oldest: at, tail: at, gone: revision,
		}
		btreeOf(&h.groups).Set(id, g)
		h.index.add(g)
		if h.present.Add(1) == 1 {
			h.published = revision
		}
	}
	g.members.Add(1)
	h.watchers.Add(1)
	return g
}

// leave removes a watcher from its group.
func (h *watches) leave(g *watchGroup) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.watchers.Add(-1)
	if g.members.Add(-1) > 0 {
		return
	}
	h.found = nil // its backing array may still point to the group
	btreeOf(&h.groups).Delete(g.id)
	h.index.remove(g)
	if h.present.Add(-1) == 0 {
		h.ring.clear() // publish, which evicts old frames, does nothing without groups
	}
}

// publish builds and links the frames of all changes since the last call.
func (h *watches) publish(st *state) {
	if h.present.Load() == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	changes := &st.history.changes
	i := changes.n
	for i > 0 && changes.at(i-1).v.Mod > h.published {
		i--
	}
	for i < changes.n {
		revision, first, events := changes.at(i).v.Mod, i, 0
		for ; i < changes.n && changes.at(i).v.Mod == revision; i++ {
			c := changes.at(i)
			h.found = h.index.find(c.chain.Key(), h.found[:0])
			if events += len(h.found); events > h.maxSeparateEvents+int(h.present.Load())*groupEvents {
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
	h.published = st.revision
}

// link appends the pending frames to their groups' chains.
func (h *watches) link() {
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

// queueWake moves the group's waiters to the lists that wake processes.
func (h *watches) queueWake(g *watchGroup) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ready != nil {
		h.woken = append(h.woken, g.ready)
		g.ready = nil
	}
	if len(g.sleepers) > 0 {
		h.toNotify = append(h.toNotify, g.sleepers)
		g.sleepers = nil
	}
}

// wake wakes the queued waiters. The writer calls it after releasing the store's lock, because waking a hundred
// goroutines takes longer than applying many entries.
func (h *watches) wake() {
	for i, ready := range h.woken {
		close(ready)
		h.woken[i] = nil
	}
	for i, sleepers := range h.toNotify {
		for _, s := range sleepers {
			s.wake()
		}
		h.toNotify[i] = nil
	}
	h.woken, h.toNotify = h.woken[:0], h.toNotify[:0]
}

// jump is called under the write lock when st replaces the state. It cuts every chain of frames, so each
// watcher resumes from the new state's history, or fails if that does not reach back far enough. If the state
// is replaced in the middle of an entry, the changes of the entry's earlier commands were never published, and
// watchers look for them in the new history too.
func (h *watches) jump(st *state) {
	st.watches = h
	h.mu.Lock()
	defer h.mu.Unlock()
	clear(h.large)
	if h.present.Load() == 0 {
		return
	}
	h.ring.clear()
	btreeOf(&h.groups).Scan(func(_ string, g *watchGroup) bool {
		g.tail.lose(h.published + 1)
		g.tail = new(link)
		g.oldest, g.gone = g.tail, st.revision
		h.queueWake(g)
		return true
	})
	h.published = st.revision
}

// dropFrames frees the values that frames share with a dropped state. The caller must hold the write lock.
func (h *watches) dropFrames() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ring.clear()
}

// Watchers returns the number of open watchers.
func (s *Store) Watchers() int { return int(s.watches.watchers.Load()) }
