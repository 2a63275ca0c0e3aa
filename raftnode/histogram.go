package raftnode

import (
	"sync/atomic"
	"time"
)

// Histogram is a snapshot of a distribution.
type Histogram struct {
	// Bounds are the ascending upper bounds of the buckets. Counts[i] is the cumulative number of
	// values up to Bounds[i].
	Bounds []float64
	Counts []uint64
	// Count and Sum are the number and the sum of all values.
	Count uint64
	Sum   float64
}

// histogram counts integers in fixed buckets. It is lock-free and safe for concurrent use.
type histogram struct {
	bounds []uint64
	counts []atomic.Uint64 // one per bound, and one for larger values
	sum    atomic.Uint64
}

func newHistogram(bounds ...uint64) histogram {
	return histogram{bounds: bounds, counts: make([]atomic.Uint64, len(bounds)+1)}
}

// newDurations returns a histogram for durations from 10 µs to 10 s.
func newDurations() histogram {
	const µs, ms, s = uint64(time.Microsecond), uint64(time.Millisecond), uint64(time.Second)
	return newHistogram(10*µs, 25*µs, 50*µs, 100*µs, 250*µs, 500*µs, ms, 5*ms/2, 5*ms, 10*ms, 25*ms, 50*ms, 100*ms,
		250*ms, 500*ms, s, 5*s/2, 5*s, 10*s)
}

func (h *histogram) observe(v uint64) {
	i := 0
	for i < len(h.bounds) && v > h.bounds[i] {
		i++
	}
	h.counts[i].Add(1)
	h.sum.Add(v)
}

// took observes the time since start.
func (h *histogram) took(start time.Time) { h.observe(uint64(max(0, time.Since(start)))) }

// read returns a snapshot, with the bounds and the sum multiplied by unit.
func (h *histogram) read(unit float64) Histogram {
	r := Histogram{Bounds: make([]float64, len(h.bounds)), Counts: make([]uint64, len(h.bounds))}
	for i := range h.counts {
		r.Count += h.counts[i].Load()
		if i < len(h.bounds) {
			r.Bounds[i], r.Counts[i] = float64(h.bounds[i])*unit, r.Count
		}
	}
	r.Sum = float64(h.sum.Load()) * unit
	return r
}

// seconds returns a snapshot of a histogram of durations, in seconds.
func (h *histogram) seconds() Histogram {
	r := h.read(1)
	for i := range r.Bounds {
		r.Bounds[i] = time.Duration(h.bounds[i]).Seconds()
	}
	r.Sum = time.Duration(h.sum.Load()).Seconds()
	return r
}
