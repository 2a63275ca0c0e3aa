package histogram

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHistogramRecordsEveryDuration(t *testing.T) {
	var h Histogram
	h.Add(-1)
	h.Add(math.MaxInt64)
	require.Zero(t, h.Quantile(0.5))
	require.EqualValues(t, math.MaxInt64, h.Quantile(1))
}

// A quantile is never below the exact one, and exceeds it by at most 1%.
func TestHistogramQuantilesAreWithinTheErrorBound(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var a, b Histogram
	var all []time.Duration
	for i := range 20_000 {
		d := time.Duration(math.Exp(r.NormFloat64()*2+14)) * time.Nanosecond
		all = append(all, d)
		if i%2 == 0 {
			a.Add(d)
		} else {
			b.Add(d)
		}
	}
	a.Merge(&b)
	slices.Sort(all)
	for _, part := range []float64{0.00001, 0.01, 0.5, 0.95, 0.99, 0.999, 1} {
		want := all[max(int(part*float64(len(all))+0.5), 1)-1]
		got := a.Quantile(part)
		require.GreaterOrEqual(t, got, want, part)
		require.LessOrEqual(t, got, want+want/100+1, part)
	}
	require.Equal(t, all[len(all)-1], a.Max)
	require.Equal(t, a.Max, a.Quantile(1))
	require.EqualValues(t, len(all), a.Count)

	var none Histogram
	require.Zero(t, none.Quantile(0.99))
	require.Zero(t, none.Mean())
}

// A benchmark has a histogram for each client and kind of request, and many stay empty.
func TestMergeDoesNotAllocateBucketsForAnEmptyHistogram(t *testing.T) {
	var all, empty Histogram
	all.Merge(&empty)
	require.Nil(t, empty.samples)
}
