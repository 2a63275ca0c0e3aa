package hosttune

import (
	"context"
	"math"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// growingHeap has 100 MiB that live and room for as much garbage.
type growingHeap struct{ heapState }

func newGrowingHeap(cost float64) *growingHeap {
	return &growingHeap{heapState{live: 100 << 20, objects: 100 << 20, goal: 200 << 20, collections: 1, collecting: cost}}
}

func (h *growingHeap) allocate(mib uint64) heapState {
	h.objects += mib << 20
	h.allocated += mib << 20
	return h.heapState
}

func (h *growingHeap) collect() {
	h.collecting += h.collecting / float64(h.collections)
	h.collections++
	h.objects = h.live
}

// dueAt returns with how many MiB of garbage a collection is due, if so many come with each look; 0 if none is before the goal.
func (h *growingHeap) dueAt(next *nextCollection, mib uint64) uint64 {
	for h.objects < h.goal {
		if next.due(h.allocate(mib), true, time.Time{}) {
			return (h.objects - h.live) >> 20
		}
	}
	return 0
}

func TestALongCollectionIsDueALookBeforeItsPartOfTheWay(t *testing.T) {
	for mib, want := range map[uint64]uint64{1: 89, 4: 88, 20: 80} {
		require.Equal(t, want, newGrowingHeap(0.1).dueAt(new(nextCollection), mib), "with %d MiB a look", mib)
	}
	require.Zero(t, newGrowingHeap(longCollection/2).dueAt(new(nextCollection), 1), "a short one is left to the runtime")
}

func TestGarbageThatIsNotSweptYetMakesNoCollectionDue(t *testing.T) {
	heap, next := newGrowingHeap(0.1), new(nextCollection)
	require.NotZero(t, heap.dueAt(next, 1))
	heap.collections, heap.collecting = 2, 0.2
	for range 5 {
		require.False(t, next.due(heap.allocate(1), true, time.Time{}))
	}
	heap.objects = heap.live + 5<<20
	require.EqualValues(t, 89, heap.dueAt(next, 1))
}

func TestCollectionsAreDueSoonerAfterTheRuntimeWasFirst(t *testing.T) {
	heap, next := newGrowingHeap(0.1), new(nextCollection)
	heap.dueAt(next, 1)
	for _, want := range []float64{79, 69, 67, 67} {
		heap.collect()
		heap.automatic++
		require.InDelta(t, want, heap.dueAt(next, 1), 1)
	}
	for _, want := range []float64{69, 71, 73} {
		heap.collect()
		require.InDelta(t, want, heap.dueAt(next, 1), 1)
	}
}

func TestALongCollectionIsDueWithinTwoMinutes(t *testing.T) {
	heap, next, began := newGrowingHeap(0.1), new(nextCollection), time.Now()
	require.False(t, next.due(heap.heapState, true, began))
	require.False(t, next.due(heap.heapState, true, began.Add(100*time.Second)))
	require.True(t, next.due(heap.heapState, true, began.Add(119*time.Second)))

	defer debug.SetGCPercent(debug.SetGCPercent(noCollection))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	heap.goal = readHeap().goal
	require.False(t, next.due(heap.heapState, true, began.Add(time.Hour)), "not during a restore")
}

func TestACollectionStaysWithinAContainersLimit(t *testing.T) {
	require.Equal(t, 8, collectors(8, 8))
	require.Equal(t, 3, collectors(4, 8), "the limit may be 3.1")
	require.Equal(t, 1, collectors(2, 8), "or 0.5")
	require.Equal(t, 1, collectors(1, 8))
}

// withProcessors has the process use n of so many available processors, until the test ends.
func withProcessors(t *testing.T, n, of int) {
	wasAvailable, wasForCollections, was := available, forCollections, runtime.GOMAXPROCS(n)
	available, forCollections = of, of
	t.Cleanup(func() {
		available, forCollections = wasAvailable, wasForCollections
		runtime.GOMAXPROCS(was)
	})
}

func TestANodeWithFewProcessorsBeginsItsCollections(t *testing.T) {
	for name, c := range map[string]struct {
		available, want int
		limit           string
	}{
		"it has given some up":     {available: 4, want: 6},
		"it has all":               {available: 1},
		"its user has set a limit": {available: 4, limit: "1GiB"},
	} {
		t.Run(name, func(t *testing.T) {
			withProcessors(t, c.available, c.available)
			t.Setenv("GOGC", "")
			t.Setenv("GOMEMLIMIT", c.limit)
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				heap, begun, has := newGrowingHeap(0.1), 0, c.available
				var used time.Duration
				followLoad(ctx, func() bool { return false }, process{
					usage: func() usage { return usage{at: time.Now(), used: used} },
					heap:  func() heapState { return heap.allocate(1) },
					setProcessors: func(n int) {
						require.Less(t, n, has, "only collections have used processors")
						has = n
						used += time.Second // it has waited for one
					},
					collectAfter: func(done uint64) {
						require.Equal(t, heap.collections, done)
						begun++
						used += time.Second
						heap.collect()
					},
				})
				require.Equal(t, c.want, begun, "600 MiB were allocated")
			})
		})
	}
}

func TestCollectorsAreTakenForAWhile(t *testing.T) {
	withProcessors(t, 1, 3)
	meanwhile := 0
	withCollectors(func() { meanwhile = runtime.GOMAXPROCS(0) })
	require.Equal(t, 3, meanwhile)
	require.Equal(t, 1, runtime.GOMAXPROCS(0))
}

func TestCollectAfter(t *testing.T) {
	withProcessors(t, 1, 3)
	// Each change of processors stops the world.
	count := func() (collections, stops uint64) {
		s := []metrics.Sample{{Name: "/gc/cycles/forced:gc-cycles"}, {Name: "/sched/pauses/total/other:seconds"}}
		metrics.Read(s)
		for _, n := range s[1].Value.Float64Histogram().Counts {
			stops += n
		}
		return s[0].Value.Uint64(), stops
	}
	defer debug.SetGCPercent(debug.SetGCPercent(noCollection))
	runtime.GC() // so that none is under way
	collections, stops := count()
	done := readHeap().collections
	collectAfter(done)
	collectionsNow, stopsNow := count()
	require.Equal(t, collections+1, collectionsNow)
	require.Equal(t, stops+2, stopsNow, "it took more processors, and gave them up")

	collectAfter(done)
	collectionsNow, _ = count()
	require.Equal(t, collections+1, collectionsNow, "none begins right after another")
}
