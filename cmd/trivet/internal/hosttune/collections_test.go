package hosttune

import (
	"context"
	"runtime"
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

// dueAt returns with how many MiB of garbage a collection is due, if so many come with each look; 0 if none is before the goal.
func (h *growingHeap) dueAt(next *nextCollection, mib uint64) uint64 {
	for h.objects < h.goal {
		if next.due(h.allocate(mib)) {
			return (h.objects - h.live) >> 20
		}
	}
	return 0
}

func TestALongCollectionIsDueBeforeTheRuntimeBeginsIt(t *testing.T) {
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
		require.False(t, next.due(heap.allocate(1)))
	}
	heap.objects = heap.live + 5<<20
	require.EqualValues(t, 89, heap.dueAt(next, 1))
}

// withProcessors has the process use n of so many available processors, until the test ends.
func withProcessors(t *testing.T, n, of int) {
	wasAvailable, was := available, runtime.GOMAXPROCS(n)
	available = of
	t.Cleanup(func() {
		available = wasAvailable
		runtime.GOMAXPROCS(was)
	})
}

func TestANodeWithFewProcessorsBeginsItsCollections(t *testing.T) {
	for name, c := range map[string]struct {
		available int
		limit     string
		begins    bool
	}{
		"it has given some up":     {available: 4, begins: true},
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
				heap, begun := newGrowingHeap(0.1), 0
				followLoad(ctx, func() bool { return false }, func() heapState { return heap.allocate(1) }, func(done uint64) {
					require.Equal(t, heap.collections, done)
					begun++
					heap.collections, heap.collecting, heap.objects = done+1, heap.collecting+0.1, heap.live
				})
				require.Equal(t, c.begins, begun > 0)
				require.LessOrEqual(t, begun, 6, "600 MiB were allocated")
			})
		})
	}
}

func TestAllProcessorsAreTakenForAWhile(t *testing.T) {
	withProcessors(t, 1, 3)
	meanwhile := 0
	onAllProcessors(func() { meanwhile = runtime.GOMAXPROCS(0) })
	require.Equal(t, 3, meanwhile)
	require.Equal(t, 1, runtime.GOMAXPROCS(0))
}

func TestNoCollectionIsBegunRightAfterAnother(t *testing.T) {
	forced := func() uint64 {
		s := []metrics.Sample{{Name: "/gc/cycles/forced:gc-cycles"}}
		metrics.Read(s)
		return s[0].Value.Uint64()
	}
	runtime.GC() // so that the runtime has no reason for one
	before, done := forced(), readHeap().collections
	collectAfter(done)
	require.Equal(t, before+1, forced())
	collectAfter(done)
	require.Equal(t, before+1, forced())
}
