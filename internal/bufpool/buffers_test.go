package bufpool

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGetReturnsTheRequestedSizeWithBoundedCapacity(t *testing.T) {
	var p Buffers
	for _, size := range []int{0, 1, 64, 65, 512, 513, 1024, 1025, 3000, 4096, 65536, 65537, Max - 1, Max, Max + 1, 8 * Max} {
		for range 3 {
			b := p.Get(size)
			require.Len(t, b.B, size)
			require.LessOrEqual(t, cap(b.B), max(2*size, 1<<minBits))
			p.Put(b)
		}
	}
}

// Get never returns a buffer that is too small, even if a user resized it before Put.
func TestPutAcceptsBuffersOfAnyCapacity(t *testing.T) {
	var p Buffers
	for _, size := range []int{0, 63, 100, 1023, 1024, 1500, 2047, 100_000, 3 * Max} {
		p.Put(&Buffer{make([]byte, size)})
	}
	for class := minBits; class <= maxBits; class++ {
		for range 4 {
			require.Len(t, p.Get(1<<class).B, 1<<class)
		}
	}
}

func TestPutOverwritesTheBufferIfEnabled(t *testing.T) {
	Overwrite = true
	defer func() { Overwrite = false }()
	var p Buffers
	b := p.Get(2000)
	kept := b.B
	copy(kept, "still read")
	p.Put(b)
	require.Equal(t, byte(0xa5), kept[0])
	require.Equal(t, byte(0xa5), kept[:cap(kept)][cap(kept)-1])
}

func TestGetAllocatesNothing(t *testing.T) {
	var p Buffers
	for _, size := range []int{1, 300, 20_000} {
		p.Put(p.Get(size))
		// Under the race detector, sync.Pool drops some buffers.
		require.Less(t, testing.AllocsPerRun(100, func() { p.Put(p.Get(size)) }), 1.5)
	}
}
