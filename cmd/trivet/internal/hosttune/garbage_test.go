package hosttune

import (
	"context"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// heapOf is a simulated heap, sampled every second on one processor.
type heapOf struct {
	gcTuner
	heapState
}

// newHeap returns a heap whose last collection took cost seconds.
func newHeap(live, held uint64, cost float64) *heapOf {
	h := &heapOf{live: live, held: held, collections: 1, collecting: cost}
	h.setBaseline(h.heapState)
	return h
}

// second simulates one second with the given allocation.
func (h *heapOf) second(bytes uint64) (percent int) {
	h.allocated += bytes
	percent, _ = h.sample(h.heapState, 1, 1)
	return percent
}

// rest simulates one second without further allocation.
func (h *heapOf) rest() (percent int, release bool) { return h.sample(h.heapState, 1, 1) }

// The GC percentage adapts in the first second of a load, before any collection.
func TestGCPercentFollowsCollectionCost(t *testing.T) {
	const mib = 1 << 20
	for name, test := range map[string]struct {
		live, rate uint64
		cost       float64
		percent    int
	}{
		"does little":                     {1000 * mib, 2 * mib, 1, minGCPercent},
		"a collection every 100 s is 1 %": {1000 * mib, 6 * mib, 1, 60},
		"busy":                            {1000 * mib, 100 * mib, 1, maxGCPercent},
		"busy, and cheap to collect":      {1000 * mib, 100 * mib, 0.01, minGCPercent},
		"small, every 4 s is 0.5 %":       {64 * mib, 24 * mib, 0.02, 150},
		"small and busy":                  {64 * mib, 100 * mib, 0.1, 100 * busyGarbage / (64 * mib)},
		"small, and does little":          {32 * mib, 2 * mib, 0.01, 100 * freeGarbage / (32 * mib)},
		"empty":                           {0, 2 * mib, 0.001, maxSmallHeapGCPercent},
	} {
		require.Equal(t, test.percent, newHeap(test.live, test.live, test.cost).second(test.rate), name)
	}
}

// The budget scales with the processors, and the allocation rate accounts for a late sample.
func TestGCPercentScalesWithProcessorsAndSampleInterval(t *testing.T) {
	h := newHeap(1000<<20, 1000<<20, 1)
	h.allocated += 2 * 3 * 6 << 20
	percent, _ := h.sample(h.heapState, 2, 3)
	require.Equal(t, 60, percent)
}

// Early collections of a small heap do not predict the cost of later ones.
func TestGCTunerRecordsTheCostOfTheLastCollectionDuringStartup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer debug.SetGCPercent(debug.SetGCPercent(100))
		var heap heapState
		var share gcTuner
		share.start(t.Context(), func() heapState {
			heap.collections++
			heap.collecting += float64(heap.collections)
			return heap
		}, func() Phase { return startedIf(heap.collections == 4) })
		require.Equal(t, 5.0, share.cost)
	})
}

// The cost is the mean of the latest sample's collections, and persists until the next one.
func TestGCCostIsTheMeanOfTheLatestCollections(t *testing.T) {
	h := newHeap(1000<<20, 1000<<20, 5)
	h.collections, h.collecting = h.collections+2, h.collecting+2
	for range 60 {
		require.Equal(t, 60, h.second(6<<20))
	}
}

// A short lull keeps the percentage, but a burst's effect decays even if the member is never idle.
func TestGCPercentDecaysAfterABurst(t *testing.T) {
	h := newHeap(1000<<20, 1000<<20, 1)
	require.Equal(t, maxGCPercent, h.second(30<<20))
	for range idleSamples - 1 {
		require.Equal(t, maxGCPercent, h.second(0))
	}
	for range 20 {
		h.second(2 * idleAllocation)
	}
	require.Equal(t, minGCPercent, h.second(2*idleAllocation))
}

// Memory is released only after several idle samples, and only if there is an excess. A busy member with rare
// collections is not idle, because each release collects the whole heap.
func TestAnIdleMemberReleasesMemory(t *testing.T) {
	h := newHeap(400<<20, 501<<20, 5)
	for range 60 {
		h.allocated += 2 * idleAllocation
		percent, release := h.rest()
		require.False(t, release, "it is busy")
		require.Equal(t, maxGCPercent, percent)
	}
	for range idleSamples - 1 {
		_, release := h.rest()
		require.False(t, release)
	}
	percent, release := h.rest()
	require.True(t, release)
	require.Equal(t, minGCPercent, percent)
	h.held = 500 << 20
	_, release = h.rest()
	require.False(t, release, "nothing is left to give")
	h.held = 501 << 20
	_, release = h.rest()
	require.True(t, release, "more has gathered")
	h.second(2 * idleAllocation)
	_, release = h.rest()
	require.False(t, release, "it was busy a moment ago")
	small := newHeap(1<<20, 20<<20, 0)
	for range 2 * idleSamples {
		_, release = small.rest()
		require.False(t, release)
	}
}

func TestReleaseGarbageRunsASecondCollectionOnlyForASmallHeap(t *testing.T) {
	for live, want := range map[uint64]uint32{busyGarbage - 1: 2, busyGarbage: 1} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		releaseGarbage(live)
		runtime.ReadMemStats(&after)
		require.Equal(t, want, after.NumForcedGC-before.NumForcedGC, "%d live bytes", live)
	}
}

// The runtime provides the requested metrics.
func TestTheRuntimeProvidesTheHeapMetrics(t *testing.T) {
	runtime.GC()
	heap := readHeap()
	require.NotZero(t, heap.allocated)
	require.NotZero(t, heap.live)
}

// During startup, garbage is limited to startGarbage or the live heap size, whichever is larger.
func TestGarbageIsBoundedDuringStartup(t *testing.T) {
	for live := uint64(0); live < 8<<30; live += 3 << 20 {
		garbage := max(live, minHeap) * uint64(startupGCPercent(heapState{live: live, collections: 1}, heapState{})) / 100
		require.LessOrEqual(t, garbage, max(live, startGarbage))
		require.GreaterOrEqual(t, garbage, max(live, startGarbage)*9/10)
	}
}

// A restored heap counts as live until the next collection. A percentage based on the earlier live size would
// trigger one immediately.
func TestGarbageIsBoundedAfterARestore(t *testing.T) {
	for objects := uint64(0); objects < 8<<30; objects += 3 << 20 {
		restored := heapState{live: 1 << 20, objects: objects, collections: 1}
		goal := uint64(minHeap) * uint64(100+startupGCPercent(restored, restored)) / 100
		garbage := max(objects, startGarbage)
		require.InDelta(t, objects+garbage, goal, float64(garbage)/10)
	}
}

func startedIf(is bool) Phase {
	if is {
		return Started
	}
	return CatchingUp
}

// GC is disabled while a snapshot is restored. A low allocation rate does not end startup while restoring or
// opening.
func TestGCIsDisabledWhileASnapshotIsRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set := debug.SetGCPercent(100)
		defer debug.SetGCPercent(set)
		percent := func() int {
			p := debug.SetGCPercent(-1)
			debug.SetGCPercent(p)
			return p
		}
		heap := heapState{objects: 1 << 30}
		began := time.Now()
		phase := func() Phase {
			switch d := time.Since(began); {
			case d < 3*time.Second:
				return Opening
			case d < 5*time.Second:
				require.True(t, d <= 3*time.Second || percent() == -1)
				return Restoring
			}
			return Started
		}
		last := (&gcTuner{}).start(t.Context(), func() heapState { return heap }, phase)
		require.Equal(t, 5*time.Second, time.Since(began))
		require.Equal(t, startupGCPercent(heap, heap), last)
		require.Equal(t, last, percent())
	})
}

// Startup ends when the member is ready, when it becomes idle while catching up, or on cancellation.
func TestStartupGCTuningEndsWhenStartedIdleOrCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set := debug.SetGCPercent(100) // restored at the end
		defer debug.SetGCPercent(set)
		var heap heapState
		read := func() heapState { return heap }
		samples := 0
		(&gcTuner{}).start(t.Context(), read, func() Phase { samples++; return startedIf(samples == 7) })
		require.Equal(t, 7, samples)

		// It allocates for three seconds, and then becomes idle.
		began := time.Now()
		(&gcTuner{}).start(t.Context(), read, func() Phase {
			if time.Since(began) < 3*time.Second {
				heap.allocated += idleAllocation
			}
			return CatchingUp
		})
		require.Equal(t, 4*time.Second, time.Since(began))

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		samples = 0
		(&gcTuner{}).start(ctx, read, func() Phase { samples++; return CatchingUp })
		require.LessOrEqual(t, samples, 1)

		// Cancellation during a restore re-enables GC.
		ctx, cancel = context.WithTimeout(t.Context(), 3*startupSampleInterval+startupSampleInterval/2)
		defer cancel()
		require.Equal(t, minGCPercent, (&gcTuner{}).start(ctx, read, func() Phase { return Restoring }))
		require.Equal(t, minGCPercent, debug.SetGCPercent(100))
	})
}
