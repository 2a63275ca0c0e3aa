package hosttune

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyLastingFragmentationTriggersDefragmentation(t *testing.T) {
	passes := func(samples int, sample func(i uint64) heapState) (n int) {
		var w gapWatch
		for i := range uint64(samples) {
			heap := sample(i)
			if heap.live = 400 << 20; w.sample(heap) {
				n++
			}
		}
		return n
	}
	require.Zero(t, passes(1000, func(i uint64) heapState {
		return heapState{collections: i / 20, allocated: i * 20 << 20, gaps: (20 - i%20) * 20 << 20}
	}), "overwrites fill the gaps of each collection")
	stranded := func(uint64) heapState { return heapState{gaps: 200 << 20} }
	require.Equal(t, 1, passes(futileSamples, stranded), "a pass that does not help is not repeated")
	require.Equal(t, 2, passes(2*futileSamples, stranded), "until the history has moved on")
	require.Greater(t, passes(40, func(i uint64) heapState {
		return heapState{collections: i, allocated: i * 100 << 20, gaps: i * 20 << 20}
	}), 3, "a busy member does not wait to be idle")
}
