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

// The GC percentage adapts to load. Go's default of 100 doubles the memory of an idle member, while a
// low value makes a busy one collect constantly. The percentage therefore starts low and rises when
// collection would exceed its CPU budget.
const (
	// minGCPercent and maxGCPercent bound the GC percentage of a large heap. An idle member uses the minimum.
	minGCPercent, maxGCPercent = 25, 100
	// freeGarbage is the heap growth in bytes that is allowed even without load, so that small heaps are
	// collected less often. It is subject to maxSmallHeapGCPercent.
	freeGarbage = 24 << 20
	// busyGarbage is the heap growth in bytes allowed under load, regardless of heap size.
	busyGarbage = 128 << 20
	// maxSmallHeapGCPercent caps the GC percentage that results from freeGarbage.
	maxSmallHeapGCPercent = 400
	// The GC's CPU budget, as a fraction of all CPUs: frugalGCBudget while the heap growth is below
	// busyGarbage, and busyGCBudget above that.
	busyGCBudget, frugalGCBudget = 0.01, 0.005
	// rateDecay is the decay factor per sample of the allocation rate. It smooths over short idle periods.
	rateDecay = 0.9
	// A member is idle after idleSamples consecutive samples below idleAllocation bytes per second.
	idleAllocation   = 1 << 20
	idleSamples      = 3
	gcSampleInterval = time.Second

	// startGarbage is the heap growth in bytes allowed during startup, when most allocations stay live. A heap
	// larger than that may double. The limit is approximate, because the GC percentage is adjusted only every
	// startupSampleInterval.
	//
	// GC is disabled while a snapshot is restored, which produces little garbage.
	startGarbage          = 128 << 20
	startupSampleInterval = 50 * time.Millisecond
	// noCollection disables GC.
	noCollection = -1
	// minHeap is the runtime's minimum heap size.
	minHeap = 4 << 20
)

// Phase is a stage of member startup.
type Phase int

// Startup phases. Opening occurs both before and after Restoring.
const (
	Opening    Phase = iota // verifying the data directory, which may be slow but allocates little
	Restoring               // loading a snapshot
	CatchingUp              // applying the log, or waiting for other members
	Started
)

// LimitMemory makes the GC keep the process below a limit in bytes, with a fifth left for the
// executable and kernel buffers. It does nothing if the limit is 0 or GOMEMLIMIT is set.
func LimitMemory(limit uint64) {
	if limit > 0 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(limit / 5 * 4))
	}
}

// BoundGarbage starts a goroutine that adjusts the GC percentage until ctx is done. It does nothing if GOGC or
// GOMEMLIMIT is set. An idle member that is CatchingUp counts as Started.
func BoundGarbage(ctx context.Context, phase func() Phase) {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	var share gcTuner
	debug.SetGCPercent(startupGCPercent(heapState{}, heapState{}))
	// Budget against all CPUs, even if GOMAXPROCS is lowered later.
	all := runtime.GOMAXPROCS(0)
	go func() {
		set := share.start(ctx, readHeap, phase)
		if ctx.Err() != nil {
			return
		}
		tick := time.NewTicker(gcSampleInterval)
		defer tick.Stop()
		at := time.Now()
		for {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
			now := time.Now()
			percent, release := share.sample(readHeap(), now.Sub(at).Seconds(), all)
			at = now
			// SetGCPercent stops the world, so skip redundant calls.
			if percent != set {
				debug.SetGCPercent(percent)
				set = percent
			}
			if release {
				releaseGarbage(share.seen.live)
				share.setBaseline(readHeap())
			}
		}
	}()
}

// releaseGarbage collects the heap and returns free memory to the OS. live is the live heap size in bytes.
func releaseGarbage(live uint64) {
	// Objects in a sync.Pool survive one collection. A large heap is not worth marking twice for that, because
	// the runtime collects again within two minutes.
	if live < busyGarbage {
		runtime.GC()
	}
	debug.FreeOSMemory()
}

// startupGCPercent returns the GC percentage during startup. Until the first collection after a restore, it
// assumes that the whole restored heap is live.
func startupGCPercent(heap, restored heapState) int {
	live := max(heap.live, minHeap)
	if heap.collections > restored.collections {
		return max(maxGCPercent, int(100*startGarbage/live))
	}
	goal := restored.objects + max(restored.objects, startGarbage)
	return int(100 * (max(goal, live) - live) / live)
}

// start adjusts the GC percentage until startup completes, and returns the last value set.
func (g *gcTuner) start(ctx context.Context, read func() heapState, phase func() Phase) int {
	tick := time.NewTicker(startupSampleInterval)
	defer tick.Stop()
	second := read() // sampled at the start of the current second
	var restored heapState
	set, paused := 0, false
	for samples := 1; ; samples++ {
		select {
		case <-tick.C:
		case <-ctx.Done():
			if set == noCollection {
				// Do not leave GC disabled during shutdown.
				set = minGCPercent
				debug.SetGCPercent(set)
			}
			return set
		}
		now, heap := phase(), read()
		g.setBaseline(heap)
		percent := noCollection
		if was := paused; now != Restoring {
			if paused = false; was {
				restored = heap
			}
			percent = startupGCPercent(heap, restored)
		} else {
			paused = true
		}
		if percent != set {
			debug.SetGCPercent(percent)
			set = percent
		}
		quiet := false
		if samples%int(time.Second/startupSampleInterval) == 0 {
			quiet = heap.allocated-second.allocated < idleAllocation
			second = heap
		}
		if now == Started || now == CatchingUp && quiet {
			return set
		}
	}
}

// gcTuner computes the GC percentage from the cost of a collection and the allocation rate. A
// feedback loop would need several slow collections to react to a burst.
type gcTuner struct {
	seen  heapState // the previous sample
	cost  float64   // mean CPU seconds per collection, in the latest sample that had any
	rate  float64   // decaying peak allocation rate, in bytes per second
	quiet int       // consecutive idle samples
}

// sample processes a heap sample. It returns the GC percentage, and whether an idle member should
// release excess memory, which the runtime does only slowly.
func (g *gcTuner) sample(heap heapState, seconds float64, processors int) (percent int, release bool) {
	rate := float64(heap.allocated-g.seen.allocated) / seconds
	if g.quiet++; rate > idleAllocation {
		g.quiet = 0
	}
	idle := g.quiet >= idleSamples
	if g.rate = max(rate, g.rate*rateDecay); idle {
		g.rate = 0
	}
	g.setBaseline(heap)

	// garbageFor returns the heap growth at which GC uses the given fraction of the CPUs.
	garbageFor := func(part float64) float64 { return g.cost * g.rate / (part * float64(processors)) }
	live := float64(max(heap.live, minHeap))
	garbage := max(live*minGCPercent/100, min(freeGarbage, live*maxSmallHeapGCPercent/100),
		min(garbageFor(frugalGCBudget), busyGarbage), min(garbageFor(busyGCBudget), live*maxGCPercent/100))
	percent = int(math.Round(100 * garbage / live))
	// Round down to a multiple of 5, so that small fluctuations do not change the setting.
	return percent - percent%5, idle && heap.held > heap.live+max(heap.live*minGCPercent/100, freeGarbage)
}

// setBaseline makes heap the baseline for the next sample.
func (g *gcTuner) setBaseline(heap heapState) {
	if heap.collections > g.seen.collections {
		g.cost = heap.costSince(g.seen)
	}
	g.seen = heap
}

type heapState struct {
	live       uint64  // bytes marked by the last collection
	objects    uint64  // bytes in live and unswept objects
	held       uint64  // objects plus free bytes not yet returned to the OS
	gaps       uint64  // free bytes in spans that are in use
	collecting float64 // cumulative CPU seconds spent in GC
	// collections and allocated are the cumulative numbers of GC cycles and allocated bytes.
	collections, allocated uint64
}

// costSince returns the mean CPU seconds per collection since an earlier state. At least one collection must
// have run since then.
func (h heapState) costSince(earlier heapState) float64 {
	return (h.collecting - earlier.collecting) / float64(h.collections-earlier.collections)
}

func readHeap() heapState {
	s := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"},
		// This includes idle-time marking, which takes CPU from other processes.
		{Name: "/cpu/classes/gc/total:cpu-seconds"},
		{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/allocs:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"},
	}
	metrics.Read(s)
	return heapState{
		live:        s[0].Value.Uint64(),
		objects:     s[1].Value.Uint64(),
		held:        s[1].Value.Uint64() + s[2].Value.Uint64(),
		collecting:  s[3].Value.Float64(),
		collections: s[4].Value.Uint64(),
		allocated:   s[5].Value.Uint64(),
		gaps:        s[6].Value.Uint64(),
	}
}
