// Package histogram records latencies and computes quantiles for load generators.
package histogram

import (
	"math"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Histogram is an HdrHistogram of durations. Its quantiles overestimate by less than 1%, and its mean and maximum
// are exact. The zero value is empty, and a copy shares the original's samples. It is not safe for concurrent
// use; keep one per goroutine and merge them.
type Histogram struct {
	samples *hdrhistogram.Histogram
	// Count is the number of samples and Max the largest. Both are read-only.
	Count uint64
	Max   time.Duration
	sum   time.Duration
}

func (h *Histogram) hdr() *hdrhistogram.Histogram {
	if h.samples == nil {
		h.samples = hdrhistogram.New(1, math.MaxInt64, 2)
	}
	return h.samples
}

// Add records a duration. A negative duration counts as 0.
func (h *Histogram) Add(d time.Duration) {
	d = max(d, 0)
	_ = h.hdr().RecordValue(int64(d)) // every such value is in range
	h.Count, h.sum, h.Max = h.Count+1, h.sum+d, max(h.Max, d)
}

// Merge adds the samples of other, which is not modified.
func (h *Histogram) Merge(other *Histogram) {
	if other.samples == nil {
		return
	}
	h.hdr().Merge(other.samples)
	h.Count, h.sum, h.Max = h.Count+other.Count, h.sum+other.sum, max(h.Max, other.Max)
}

// Mean returns the mean, or 0 if there are no samples.
func (h *Histogram) Mean() time.Duration { return h.sum / time.Duration(max(h.Count, 1)) }

// Quantile returns the given quantile, above 0 and up to 1, or 0 if there are no samples.
func (h *Histogram) Quantile(part float64) time.Duration {
	return min(time.Duration(h.hdr().ValueAtPercentile(100*part)), h.Max)
}
