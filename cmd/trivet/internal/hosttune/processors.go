package hosttune

import (
	"context"
	"os"
	"runtime"
	"runtime/metrics"
	"time"

	"trivet/internal/cputime"
)

// GOMAXPROCS follows the number of CPUs that the member keeps busy. Whenever a goroutine becomes
// runnable, the runtime wakes a thread for an idle processor, which usually finds the work already
// taken. A member's work is a chain of short steps, so idle processors cost it a lot of CPU time.
//
// A member starts with all processors and releases one when it has not needed it for a while. It
// doubles the number when those it has are busy, or when its goroutines wait a long time to run
// because other processes occupy the CPUs. Later changes to a container's CPU limit are ignored.
const (
	processorsInterval = 100 * time.Millisecond
	// Processors are added above fullyBusy utilization. One is released if the rest would stay below
	// barelyBusy for underusedSamples consecutive samples.
	fullyBusy, barelyBusy = 0.85, 0.6
	underusedSamples      = 10
	// The member is starved if more than the fraction longWaits of scheduling delays exceed longWait
	// seconds, which is one time slice.
	longWait  = 0.01
	longWaits = 0.5
)

// available is GOMAXPROCS at process start.
var available = runtime.GOMAXPROCS(0)

// BoundProcessors starts a goroutine that adjusts GOMAXPROCS until ctx is done. It does nothing if the
// environment variable GOMAXPROCS is set, or if the process's CPU time cannot be read.
//
// While held reports that the member makes long system calls or computations, GOMAXPROCS stays at two or more,
// because the runtime's monitor thread is slow to reclaim a processor that such work occupies (monitor.go).
func BoundProcessors(ctx context.Context, held func() bool) {
	if os.Getenv("GOMAXPROCS") != "" {
		return
	}
	if _, ok := cputime.Used(); !ok {
		return
	}
	runtime.GOMAXPROCS(available) // an earlier member in this process may have lowered it
	go followLoad(ctx, held)
}

func followLoad(ctx context.Context, held func() bool) {
	tick := time.NewTicker(processorsInterval)
	defer tick.Stop()
	p := processors{least: 1, most: available, n: available}
	last := readUsage()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		now, n := readUsage(), p.n
		if p.least = 1; held() {
			p.least = 2
		}
		wanted := p.sample((now.used-last.used).Seconds()/now.at.Sub(last.at).Seconds(), now.waits.since(last.waits))
		if last = now; wanted != n {
			runtime.GOMAXPROCS(wanted)
			// GOMAXPROCS may have waited for a garbage collection, which must not count as load, so start a new
			// sample.
			last = readUsage()
			tick.Reset(processorsInterval)
		}
	}
}

// usage is a sample of cumulative CPU time and scheduling delays.
type usage struct {
	at    time.Time
	used  time.Duration // CPU time
	waits waits
}

func readUsage() usage {
	used, _ := cputime.Used()
	return usage{time.Now(), used, readWaits()}
}

// processors computes GOMAXPROCS.
type processors struct {
	n, least, most int
	underused      int // consecutive samples in which one processor fewer would have sufficed
}

// sample returns the new GOMAXPROCS, given the CPUs used and the fraction of long scheduling delays.
func (p *processors) sample(busy, waited float64) int {
	if p.underused++; busy > barelyBusy*float64(p.n-1) || waited > longWaits {
		p.underused = 0
	}
	switch {
	case busy > fullyBusy*float64(p.n), waited > longWaits:
		p.n = min(2*p.n, p.most)
		p.underused = 0
	case p.underused >= underusedSamples && p.n > p.least:
		p.n--
		p.underused = 0
	}
	p.n = max(p.n, p.least)
	return p.n
}

// waits counts all scheduling delays, and those of at least longWait.
type waits struct{ all, long uint64 }

// since returns the fraction of the delays since earlier that were long.
func (w waits) since(earlier waits) float64 {
	if w.all == earlier.all {
		return 0
	}
	return float64(w.long-earlier.long) / float64(w.all-earlier.all)
}

func readWaits() (w waits) {
	s := []metrics.Sample{{Name: "/sched/latencies:seconds"}}
	metrics.Read(s)
	h := s[0].Value.Float64Histogram()
	for i, n := range h.Counts {
		w.all += n
		if h.Buckets[i] >= longWait {
			w.long += n
		}
	}
	return w
}
