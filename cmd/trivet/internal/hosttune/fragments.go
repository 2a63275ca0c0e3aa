package hosttune

import (
	"context"
	"math"
	"runtime"
	"runtime/debug"
	"time"
)

const (
	// Heap gaps (free bytes in spans that are in use) are tolerated up to minGaps or a quarter of the live
	// heap, whichever is larger.
	minGaps      = 16 << 20
	gapsInterval = 500 * time.Millisecond
	// gapSamples is the minimum number of samples per decision.
	gapSamples = 3
	// futileSamples is how many samples to wait after a defragmentation pass that did not help, unless the size
	// of the gaps changes.
	futileSamples = 600
	// restPerPass is the pause after a defragmentation pass, as a multiple of the pass's duration.
	restPerPass = 4
)

// BoundFragments calls defragment, which is Store.Defragment, whenever the heap has many gaps that new
// objects do not fill. It returns when ctx is done.
func BoundFragments(ctx context.Context, defragment func(proceed func() bool) int) {
	var gaps gapWatch
	for pause := gapsInterval; ; {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
		if pause = gapsInterval; !gaps.sample(readHeap()) {
			continue
		}
		began := time.Now()
		if defragment(func() bool { runtime.Gosched(); return ctx.Err() == nil }) > 0 {
			debug.FreeOSMemory()
		}
		pause = restPerPass * time.Since(began)
	}
}

// gapWatch distinguishes lasting heap gaps from those that each collection leaves and the next allocations
// fill. It uses the minimum of the gaps over a whole GC cycle, or over a period in which the member is idle.
type gapWatch struct {
	start, last    heapState // the first and the latest sample of this period
	least          uint64
	samples, quiet int
	// before is the size of the gaps that triggered the last pass, and since counts the samples after that
	// pass.
	before uint64
	since  int
}

// sample processes a sample, and reports whether to defragment.
func (w *gapWatch) sample(heap heapState) bool {
	if w.samples++; w.samples == 1 {
		w.start, w.least, w.quiet = heap, math.MaxUint64, 0
	}
	if w.quiet++; heap.allocated-w.last.allocated > idleAllocation {
		w.quiet = 0
	}
	w.last, w.least, w.since = heap, min(w.least, heap.gaps), w.since+1
	if w.samples < gapSamples || w.quiet < gapSamples && heap.collections < w.start.collections+2 {
		return false
	}
	w.samples = 0
	if w.least <= max(heap.live/4, minGaps) {
		w.before = 0
		return false
	}
	if unchanged := max(w.least, w.before)-min(w.least, w.before) < w.before/8; unchanged && w.since < futileSamples {
		return false
	}
	w.before, w.since = w.least, 0
	return true
}
