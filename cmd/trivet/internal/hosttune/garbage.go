package hosttune

import (
	"context"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// How much garbage a node lets gather before the runtime collects it, as a share
// of what lives in the heap. The runtime's own share, 100 %, is twice the memory
// for a node that holds a gigabyte of keys, whether it is busy or not; a small one
// has a busy node collect all the time. So a node that does little has the small
// one, and where collecting would take more than a percent of the processors, the
// share grows up to the runtime's own. The share is a matter of this process alone; no
// answer depends on it.
//
// Where GOGC or GOMEMLIMIT is set, the runtime does as it says, and nothing here.
const (
	// leastGarbage is the share of a node that does little, mostGarbage that of a
	// busy one with much in its heap, in percent.
	leastGarbage, mostGarbage = 25, 100
	// freeGarbage is a number of bytes that may always gather: a small heap is
	// collected by it, not by its share. Nobody misses it, and a heap that grows
	// from nothing is marked a few times less.
	freeGarbage = 24 << 20
	// busyGarbage is a number of bytes that may gather on a busy node, however small
	// its heap is: with 90 MB in it and a third of that as garbage, collecting took a
	// sixth of what three members and a client did.
	busyGarbage = 128 << 20
	// mostFreeGarbage bounds the share that comes of freeGarbage.
	mostFreeGarbage = 400
	// busyCollecting is the part of the processors' time that collecting is to take at most, and
	// frugalCollecting that part up to busyGarbage, which is not much.
	busyCollecting, frugalCollecting = 0.01, 0.005
	// rateKept is how much of a node's rate of allocation still counts a look later, so that
	// a short lull does not start a collection.
	rateKept = 0.9
	// idleAllocation is how many bytes a second a node allocates at most that does
	// nothing, and quietLooks how many looks in a row make it idle.
	idleAllocation = 1 << 20
	quietLooks     = 3
	garbageEvery   = time.Second

	// startGarbage is freeGarbage for a node that starts. What it allocates then, as
	// it applies the log, is mostly what it will hold, so there is little to collect. A
	// larger heap may double, as a busy node's. So a start takes about this much more
	// memory, or as much again as lives, until it is over. That is no hard bound: the
	// share is of what the last collection found, and a heap that has grown since has
	// its share lowered by the next look after its next collection (startEvery).
	//
	// While a snapshot is restored nothing is collected at all. A tenth of what that
	// takes is garbage (package store's readState), so there is next to nothing to find, and to
	// look for it was a sixth of what a start with a million keys took, with all members
	// at it at once. So memory is bounded by what will be there, closer than by any
	// share.
	startGarbage = 128 << 20
	startEvery   = 50 * time.Millisecond
	// noCollection is the share that has nothing collected.
	noCollection = -1
	// leastHeap is what the runtime takes for the heap of a process that has none.
	leastHeap = 4 << 20
)

// Phase is how far a node's start has come.
type Phase int

// The phases. Opening comes both before and after Restoring.
const (
	Opening    Phase = iota // it reads and checks its folder, which allocates little however long it takes
	Restoring               // it restores a snapshot
	CatchingUp              // it applies the log, or waits for other members
	Started
)

// BoundGarbage adjusts the GC percentage until ctx is done. It does nothing if GOGC or GOMEMLIMIT is
// set. An idle member that is CatchingUp counts as Started.
func BoundGarbage(ctx context.Context, phase func() Phase) {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	var share garbageShare
	debug.SetGCPercent(startShare(heapState{}, heapState{}))
	// The node may use fewer later on (processors.go): what collecting takes is
	// measured by those that there are.
	all := runtime.GOMAXPROCS(0)
	go func() {
		set := share.start(ctx, readHeap, phase)
		if ctx.Err() != nil {
			return
		}
		tick := time.NewTicker(garbageEvery)
		defer tick.Stop()
		at := time.Now()
		for {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
			now := time.Now()
			percent, giveBack := share.look(readHeap(), now.Sub(at).Seconds(), all)
			at = now
			// To set it stops the world for an instant.
			if percent != set {
				debug.SetGCPercent(percent)
				set = percent
			}
			if giveBack {
				runtime.GC() // what lies in a sync.Pool outlives one collection
				debug.FreeOSMemory()
				share.saw(readHeap())
			}
		}
	}()
}

// startShare is the share of a node that starts, with a heap of a size. It is not known
// what lives of a snapshot that was restored, until the first collection after it: all
// that there was then is taken for it.
func startShare(heap, restored heapState) int {
	live := max(heap.live, leastHeap)
	if heap.collections > restored.collections {
		return max(mostGarbage, int(100*startGarbage/live))
	}
	goal := restored.objects + max(restored.objects, startGarbage)
	return int(100 * (max(goal, live) - live) / live)
}

// start sets the share of a node that starts until it has, and returns what it set
// last. The share is of what the last collection found, so it is set anew soon after
// each.
func (g *garbageShare) start(ctx context.Context, read func() heapState, phase func() Phase) int {
	tick := time.NewTicker(startEvery)
	defer tick.Stop()
	second := read() // the heap at the beginning of this one
	var restored heapState
	set, paused := 0, false
	for looks := 1; ; looks++ {
		select {
		case <-tick.C:
		case <-ctx.Done():
			if set == noCollection {
				// It ends as it may, and what it still does is no restore.
				set = leastGarbage
				debug.SetGCPercent(set)
			}
			return set
		}
		now, heap := phase(), read()
		g.saw(heap)
		percent := noCollection
		if was := paused; now != Restoring {
			if paused = false; was {
				restored = heap
			}
			percent = startShare(heap, restored)
		} else {
			paused = true
		}
		if percent != set {
			debug.SetGCPercent(percent)
			set = percent
		}
		quiet := false
		if looks%int(time.Second/startEvery) == 0 {
			quiet = heap.allocated-second.allocated < idleAllocation
			second = heap
		}
		if now == Started || now == CatchingUp && quiet {
			return set
		}
	}
}

// garbageShare finds the share from what a collection costs and how fast the node allocates. So
// it is right a second after a load has begun: to find it by trial would take a large heap
// several collections of seconds each, in every burst.
type garbageShare struct {
	seen  heapState // at the last look
	cost  float64   // of the last collection, in seconds of processor time
	rate  float64   // bytes a second: the most of the last looks, less by rateKept for each since
	quiet int       // looks in a row that saw next to nothing allocated
}

// look takes what the heap is some seconds after the last look. It returns the share
// to set, and whether the node is idle and holds more than it is to, in garbage
// and in free memory that the system does not have back: nothing collects on an idle
// node, and the runtime gives back by and by what it has collected.
//
// It is not the want of collections that makes a node idle: those of a large heap are far apart.
func (g *garbageShare) look(heap heapState, seconds float64, processors int) (percent int, giveBack bool) {
	rate := float64(heap.allocated-g.seen.allocated) / seconds
	if g.quiet++; rate > idleAllocation {
		g.quiet = 0
	}
	idle := g.quiet >= quietLooks
	if g.rate = max(rate, g.rate*rateKept); idle {
		g.rate = 0
	}
	g.saw(heap)

	// If this much may gather, collecting takes that part of the processors.
	garbageFor := func(part float64) float64 { return g.cost * g.rate / (part * float64(processors)) }
	live := float64(max(heap.live, leastHeap))
	garbage := max(live*leastGarbage/100, min(freeGarbage, live*mostFreeGarbage/100),
		min(garbageFor(frugalCollecting), busyGarbage), min(garbageFor(busyCollecting), live*mostGarbage/100))
	percent = int(math.Round(100 * garbage / live))
	// Steps of 5, so that it is not set each second on a node that does little.
	return percent - percent%5, idle && heap.held > heap.live+max(heap.live*leastGarbage/100, freeGarbage)
}

// saw has the next look count from this heap on.
func (g *garbageShare) saw(heap heapState) {
	if heap.collections > g.seen.collections {
		g.cost = heap.costSince(g.seen)
	}
	g.seen = heap
}

type heapState struct {
	live       uint64  // bytes that the last collection found
	objects    uint64  // bytes of objects, dead or alive
	held       uint64  // objects, and the bytes of what is free and not given back
	collecting float64 // seconds of processor time so far
	// collections counts them, allocated the bytes that were ever allocated.
	collections, allocated uint64
}

// costSince returns the mean seconds of processor time of the collections after an earlier state. There must have been one.
func (h heapState) costSince(earlier heapState) float64 {
	return (h.collecting - earlier.collecting) / float64(h.collections-earlier.collections)
}

func readHeap() heapState {
	s := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"},
		// With what marks while nothing else in this process wants the processor: other
		// processes do, and who wants it next waits until the marking looks up.
		{Name: "/cpu/classes/gc/total:cpu-seconds"},
		{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/allocs:bytes"},
	}
	metrics.Read(s)
	return heapState{
		live:        s[0].Value.Uint64(),
		objects:     s[1].Value.Uint64(),
		held:        s[1].Value.Uint64() + s[2].Value.Uint64(),
		collecting:  s[3].Value.Float64(),
		collections: s[4].Value.Uint64(),
		allocated:   s[5].Value.Uint64(),
	}
}
