package encode

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A long buffer must not end up in the pool of ordinary ones.
func TestLongBuffersHaveTheirOwnPool(t *testing.T) {
	b := TakeLongBuffer()
	b.B = append(b.B, make([]byte, maxKeptBytes+1)...)
	b.Release()
	for range 100 {
		require.LessOrEqual(t, cap(TakeBuffer().B), maxKeptBytes)
	}
}
