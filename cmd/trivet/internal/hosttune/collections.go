package hosttune

import (
	"runtime"
	"time"
)

// A long collection gets all processors.
//
// The runtime marks on each processor that is idle, and looks for messages only every few milliseconds meanwhile. A write is several
// messages, so it takes five to ten times as long until the collection is over: for 0.1 s with a hundred thousand keys on one
// processor, for seconds with ten million. More processors make that time shorter, but their number cannot change while a collection runs
// (runtime.GOMAXPROCS waits for its end). So a node that has given some up takes them back shortly before the runtime would begin, collects,
// and gives them up again.
//
// If the runtime begins first, as when the share of garbage is lowered, it collects on the processors that the node has.
const (
	// longCollection is from how many seconds of processor time on a collection is worth two changes of the number, each of
	// which stops the world for an instant.
	longCollection = 0.02
	// The runtime begins between 0.7 of the way to its goal for the heap and nearly all of it: the sooner, the more it expects to be
	// allocated while it marks (its gcControllerState.trigger). The node begins at latestPart. Each time the runtime was first it
	// begins partMissed sooner, down to earliestPart, and after each other collection partMet later.
	latestPart, earliestPart = 0.9, 0.68
	partMissed, partMet      = 0.1, 0.02
	// longestInterval is a little less than the two minutes after which the runtime collects in any case.
	longestInterval = 115 * time.Second
	// noGoal is less than the runtime's goal while nothing is collected, and more than any other.
	noGoal = 1 << 56
)

// nextCollection foresees the next collection from looks at the heap, which come at a steady pace.
type nextCollection struct {
	seen   heapState // at the last look
	cost   float64   // of the last collection, in seconds of processor time
	sooner float64   // than latestPart
	// at is the time of the first look after the last collection, and allocated the bytes ever allocated by then.
	at        time.Time
	allocated uint64
}

// due reports whether a long collection has to begin now, because the next look would be too late. None is due unless the node has
// fewer processors than a collection would get.
func (c *nextCollection) due(heap heapState, fewer bool, now time.Time) bool {
	growth := heap.allocated - c.seen.allocated
	if heap.collections > c.seen.collections {
		if heap.automatic > c.seen.automatic && fewer && c.cost >= longCollection {
			c.sooner = min(c.sooner+partMissed, latestPart-earliestPart)
		} else {
			c.sooner = max(c.sooner-partMet, 0)
		}
		c.cost, c.at, c.allocated = heap.costSince(c.seen), now, heap.allocated
	}
	c.seen = heap
	if !fewer || c.cost < longCollection || heap.goal <= heap.live || heap.goal > noGoal {
		return false
	}
	if now.Sub(c.at) >= longestInterval {
		return true
	}
	// What the last collection found dead counts as objects until it is swept, so the heap's size alone could make one follow another.
	room := heap.goal - heap.live
	return heap.allocated-c.allocated >= room/2 && float64(heap.objects+growth) >= float64(heap.live)+(latestPart-c.sooner)*float64(room)
}

// collectors returns how many processors a collection gets, of so many that the process may use and the machine has. If these differ, the
// former is a container's limit, rounded up and two at least. To keep them all busy would have the kernel stop the whole process in turns.
func collectors(available, machine int) int {
	if available < machine {
		return max(available-1, 1)
	}
	return available
}

// withCollectors has at least the processors of a collection while f runs, and then as many as before.
func withCollectors(f func()) {
	changing.Lock()
	defer changing.Unlock()
	if before := runtime.GOMAXPROCS(0); before < forCollections {
		runtime.GOMAXPROCS(forCollections)
		defer runtime.GOMAXPROCS(before)
	}
	f()
}

// collectAfter collects, unless there have been more collections than done. The runtime may have begun one, and then the change of
// processors has waited for its end.
func collectAfter(done uint64) {
	withCollectors(func() {
		if readHeap().collections == done {
			runtime.GC()
		}
	})
}
