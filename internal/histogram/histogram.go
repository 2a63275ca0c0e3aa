// Package histogram records latencies and computes quantiles for load generators.
package histogram

import (
	"math/bits"
	"time"
)

// Histogram counts durations in constant memory. As in HdrHistogram, each power of two has
// subBuckets linear buckets, so results overestimate by at most 1/subBuckets. The zero value is
// empty. It is not safe for concurrent use; keep one per goroutine and merge them.
type Histogram struct {
	buckets [(64 - subBits + 1) << subBits]uint64
	// Count is the number of samples and Max the largest. Both are read-only.
	Count uint64
	Max   time.Duration
	sum   time.Duration
}

const (
	subBits    = 6
	subBuckets = 1 << subBits
)

// bucketOf returns the bucket of a duration. Buckets are 1 ns wide below subBuckets, and 2^shift ns above.
func bucketOf(d time.Duration) int {
	n := uint64(max(d, 0))
	if n < subBuckets {
		return int(n)
	}
	shift := bits.Len64(n) - subBits - 1
	return (shift+1)<<subBits + int(n>>shift) - subBuckets
}

// bucketUpperBound returns a bucket's inclusive upper bound.
func bucketUpperBound(bucket int) time.Duration {
	if bucket < subBuckets {
		return time.Duration(bucket)
	}
	shift := bucket>>subBits - 1
	low := uint64(bucket&(subBuckets-1)+subBuckets) << shift
	return time.Duration(low + 1<<shift - 1)
}

// Add records a duration. A negative duration goes into the bucket for 0.
func (h *Histogram) Add(d time.Duration) {
	h.buckets[bucketOf(d)]++
	h.Count++
	h.sum += d
	h.Max = max(h.Max, d)
}

// Merge adds the samples of other, which is not modified.
func (h *Histogram) Merge(other *Histogram) {
	for i, n := range other.buckets {
		h.buckets[i] += n
	}
	h.Count += other.Count
	h.sum += other.sum
	h.Max = max(h.Max, other.Max)
}

// Mean returns the mean, or 0 if there are no samples.
func (h *Histogram) Mean() time.Duration {
	if h.Count == 0 {
		return 0
	}
	return h.sum / time.Duration(h.Count)
}

// Quantile returns the given quantile, from 0 to 1, or 0 if there are no samples.
func (h *Histogram) Quantile(part float64) time.Duration {
	// Ranks start at 1.
	rank := max(uint64(part*float64(h.Count)+0.5), 1)
	seen := uint64(0)
	for i, n := range h.buckets {
		if seen += n; n > 0 && seen >= rank {
			return min(bucketUpperBound(i), h.Max)
		}
	}
	return h.Max
}
