package watch

import (
	"cmp"
	"maps"
	"slices"
	"sort"
	"sync"
	"weak"
)

// One revision can change 100,000 keys, each in thousands of watched ranges. An event per key and range would
// take gigabytes, and seconds under the store's lock. So a revision with too many events gets one shared event
// list, and each range's frame is a subset of it. Watchers that read such a revision from the history share the
// same list.

// A revision is large once the number of its events, summed over all watched ranges, exceeds maxSeparateEvents
// plus groupEvents per range. Beyond that, one shared list is faster than separate events per range.
const (
	maxSeparateEvents = 1024
	groupEvents       = 8
)

// publishLarge builds the frames of the revision whose changes start at first, replacing any pending ones, and
// returns the index of the next revision's first change. Each range's subset is found by binary search. Range
// deletes and lease expiry produce changes in key order, and so need no sorting.
func (h *Hub) publishLarge(changes Changes, first int) (next int) {
	for i, g := range h.touched {
		g.pending, h.touched[i] = nil, nil
	}
	h.touched = h.touched[:0]

	all := h.eventsOf(changes, first)
	byKey := all.events
	if !all.sorted {
		byKey = slices.SortedFunc(slices.Values(byKey), compareKeys)
	}
	var parts int64
	for _, g := range h.groups {
		if n := int64(len(g.partOf(byKey))); n > 0 {
			g.pending = all.frameFor(g)
			g.pending.bytes = n
			parts += n
			h.touched = append(h.touched, g)
		}
	}
	slices.SortFunc(h.touched, (*group).compare) // the ring must not evict in the random order of a map
	for _, g := range h.touched {
		// The frames share the list's size in proportion to their events, plus a fixed overhead each.
		g.pending.bytes = eventBytes + int64(float64(all.bytes)*float64(g.pending.bytes)/float64(parts))
	}
	return first + len(all.events)
}

// revisionEvents is the list of all events of a large revision.
type revisionEvents struct {
	events []Event
	bytes  int64
	sorted bool // whether events is in key order

	// picked caches the events in each group's range. It is used only if the list is not sorted.
	mu     sync.Mutex
	picked map[*group][]Event
}

func compareKeys(a, b Event) int { return cmp.Compare(a.Key, b.Key) }

// eventsOf returns the list of the revision whose changes begin at first. The caller must hold h.mu, and
// the store's lock as newEvent requires.
func (h *Hub) eventsOf(changes Changes, first int) *revisionEvents {
	revision := changes.At(first).Version.Mod
	if all := h.large[revision].Value(); all != nil {
		return all
	}
	n := sort.Search(changes.Len()-first, func(i int) bool { return changes.At(first+i).Version.Mod > revision })
	all := &revisionEvents{events: make([]Event, n)}
	for i := range all.events {
		all.events[i] = newEvent(changes.At(first + i))
		all.bytes += all.events[i].bytes()
	}
	all.sorted = slices.IsSortedFunc(all.events, compareKeys)
	maps.DeleteFunc(h.large, func(_ uint64, p weak.Pointer[revisionEvents]) bool { return p.Value() == nil })
	h.large[revision] = weak.Make(all)
	return all
}

// frameFor returns a group's frame, which has no events until withEvents is called.
func (all *revisionEvents) frameFor(g *group) *Frame {
	return &Frame{Revision: all.events[0].revision(), lazy: &lazyEvents{of: all, group: g}}
}

// in returns the events in a group's range.
func (all *revisionEvents) in(g *group) []Event {
	if all.sorted {
		return g.partOf(all.events)
	}
	outside := func(e Event) bool { return !g.contains(e.Key) }
	if !slices.ContainsFunc(all.events, outside) {
		return all.events
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	events, ok := all.picked[g]
	if ok {
		return events
	}
	for _, e := range all.events {
		if !outside(e) {
			events = append(events, e)
		}
	}
	if all.picked == nil {
		all.picked = map[*group][]Event{}
	}
	all.picked[g] = events
	return events
}

// partOf returns the events of byKey that are in the group's range. byKey must be sorted by key.
func (g *group) partOf(byKey []Event) []Event {
	rank := func(key string) int {
		return sort.Search(len(byKey), func(i int) bool { return byKey[i].Key >= key })
	}
	from, to := rank(g.start), len(byKey)
	if g.end != "" {
		to = max(from, rank(g.end))
	}
	return byKey[from:to:to]
}

// lazyEvents selects the events of a large revision's frame lazily. The first watcher that gets the frame does
// that work, so that the writer need not.
type lazyEvents struct {
	once  sync.Once
	of    *revisionEvents
	group *group
}

// withEvents returns f, after selecting its events if it belongs to a large revision.
func (f *Frame) withEvents() *Frame {
	if l := f.lazy; l != nil {
		l.once.Do(func() { f.Events = l.of.in(l.group) })
	}
	return f
}
