package hosttune

import "runtime"

// A long collection gets all processors.
//
// The runtime marks on each processor that is idle, and looks for messages only every few milliseconds meanwhile. A write is several
// messages, so it takes five to ten times as long until the collection is over: for 0.1 s with a hundred thousand keys on one
// processor, for seconds with ten million. And the number of processors cannot change while a collection runs (runtime.GOMAXPROCS waits for
// its end). So a node that has given some up takes all of them shortly before the runtime would begin, collects, and gives them up again.
//
// If the runtime begins first, it collects on those that the node has.
const (
	// longCollection is from how many seconds of processor time on a collection is worth two changes of the number, each of
	// which stops the world for an instant.
	longCollection = 0.02
	// collectAt is the part of the way to the runtime's goal for the heap at which the node collects. The runtime does at
	// 0.95 or later, unless it expects that much is allocated while it marks.
	collectAt = 0.9
)

// nextCollection foresees the next collection from looks at the heap, which come at a steady pace.
type nextCollection struct {
	seen heapState // at the last look
	cost float64   // of the last collection, in seconds of processor time
	// allocated is that of the first look after the last collection.
	allocated uint64
}

// due reports whether a long collection has to begin now, because the next look would be too late.
func (c *nextCollection) due(heap heapState) bool {
	growth := heap.allocated - c.seen.allocated
	if n := heap.collections - c.seen.collections; n > 0 {
		c.cost, c.allocated = (heap.collecting-c.seen.collecting)/float64(n), heap.allocated
	}
	c.seen = heap
	if c.cost < longCollection || heap.goal <= heap.live {
		return false
	}
	room := heap.goal - heap.live
	// What the last collection found dead counts as objects until it is swept, so these alone could make one follow another.
	return heap.allocated-c.allocated >= room/2 && float64(heap.objects+growth) >= float64(heap.live)+collectAt*float64(room)
}

// collectAfter collects on all processors, unless there have been more collections than done: the runtime may have begun one, for whose end
// the change of processors waits.
func collectAfter(done uint64) {
	onAllProcessors(func() {
		if readHeap().collections == done {
			runtime.GC()
		}
	})
}
