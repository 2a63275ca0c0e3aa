package store

import (
	"encoding/binary"
	"runtime"
	"sync"
	"sync/atomic"
	"weak"

	"trivet/trivetpb"
)

// watches knows who watches what, and has the frames of the latest changes.
//
// # From a change to a frame
//
// An entry is applied under the store's write lock. publish is called before the history is
// compacted, while every change still has its Prev, and before anybody can see the new revisions.
// For each change, it finds the groups of watchers whose range has the key (watchindex.go). For
// each revision, it links one frame to each of those groups. (Many changes to many watched ranges
// are handled in another way: watchlarge.go.) Then the lock is released, and only after that are
// waiting watchers woken. So
//
//   - a frame never has a change that is uncommitted or undone: a command that fails has left no
//     change when publish is called;
//   - a reader that sees revision R finds all frames up to R linked. If a watcher loads the
//     revision first and then finds no further frame, it has returned everything up to that
//     revision. Through relies on that.
//
// The writer never waits for a watcher. It takes mu, which others hold only while a watcher is
// opened or closed or has the read lock, and a group's mu, which is held for a few instructions.
//
// # From a frame to a watcher
//
// A watcher is a position: a link in its group's chain of frames if it keeps up, otherwise a
// revision. If it is too slow, the frames that it has not taken leave the chain. It then reads the
// history (watchread.go) until it reaches the chain again.
type watches struct {
	// present is the number of groups. The writer reads it without mu, once for each entry. That is
	// enough, because watchers are opened under the store's lock.
	present atomic.Int64
	// watchers is the number of watchers.
	watchers atomic.Int64
	// catchingUp has a slot for each watcher that is reading the history. Thousands that resume at once
	// would otherwise keep the writer from the store's lock and from the CPU.
	catchingUp chan struct{}

	mu sync.Mutex
	// groups is sorted by groupID. index has the same groups, to be found by key.
	groups sortedMap[string, *watchGroup]
	index  watchIndex
	ring   frameRing
	// large has the events of large revisions, for as long as any frame refers to them.
	large map[uint64]weak.Pointer[revisionEvents]
	// readChanges and maxSeparateEvents are the constants with these names; tests change them.
	readChanges, maxSeparateEvents int
	// published is the last revision whose frames were made, if there are groups.
	published uint64
	// touched has the groups whose frames are being made. found is a buffer.
	touched []*watchGroup
	found   []*watchGroup

	// woken has the channels that wake will close, and roused whom it will call. They belong to the writer.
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

// groupID returns the range as a single string, different for every range.
func groupID(keys *trivetpb.KeyRange) string {
	b := binary.AppendUvarint(nil, uint64(len(keys.GetStart())))
	b = append(b, keys.GetStart()...)
	return string(append(b, keys.GetEnd()...))
}

// watchGroup is the watchers of one range.
type watchGroup struct {
	id         string
	start, end string       // an empty end is none
	members    atomic.Int32 // changed only under watches.mu

	// The chain of frames. The writer changes it, under the store's lock and watches.mu. Holding
	// the store's lock for reading is enough to read it. It is linked from oldest to tail, where
	// the next frame will be. It has all frames newer than gone.
	oldest, tail *link
	gone         uint64
	pending      *Frame // of the revision that publish is working on

	// mu guards who waits for the next frame: ready is closed then (nil while nobody waits), and sleepers are called.
	mu       sync.Mutex
	ready    chan struct{}
	sleepers []sleeper
}

// sleeper is a call of Watcher.Notify.
type sleeper struct {
	watcher *Watcher
	wake    func()
}

// forget takes a watcher out of the sleepers, if it is one.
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

// join adds a watcher to the group of the range, and makes the group if there is none. The caller
// must hold the store's lock, at least for reading. revision is the store's present one, all of
// whose frames were published.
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
	h.found = nil // beyond its length it may still point to the group
	btreeOf(&h.groups).Delete(g.id)
	h.index.remove(g)
	if h.present.Add(-1) == 0 {
		h.ring.clear() // publish, which drops old frames, is no longer called
	}
}

// publish makes and links the frames of all changes since it was last called.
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

// link adds the finished frames to their groups' chains.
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

// queueWake records that the waiting watchers of the group must be woken.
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

// wake wakes them. The writer calls it without the store's lock, because waking a hundred
// goroutines takes longer than many entries.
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

// jump is called when st replaces another state, under the write lock. No chain of frames continues
// from one state to the other. So all watchers look for their position in the new state's history,
// and end if it does not reach back far enough. If the state is replaced in the middle of an entry,
// the changes of the entry's earlier commands are in no frame, and are also looked for there.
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
