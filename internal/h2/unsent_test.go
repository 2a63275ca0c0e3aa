package h2

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// What is added comes out as it was, however it lies in blocks, and a short answer does not take the memory of a long one.
func TestUnsentKeepsTheBytesInBlocks(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var u unsent
	for _, most := range []int{10, 3000, 100_000} {
		var want []byte
		for range 50 {
			b := make([]byte, random.IntN(most))
			for i := range b {
				b[i] = byte(random.Uint32())
			}
			u.add(b)
			want = append(want, b...)
		}
		var got []byte
		room := 0
		for _, block := range u.blocks {
			require.LessOrEqual(t, len(block.B), blockBytes)
			got, room = append(got, block.B...), room+len(block.B)+free(block)
		}
		require.True(t, bytes.Equal(want, got))
		require.Equal(t, len(want), u.bytes)
		if len(want) <= smallBytes {
			require.Equal(t, smallBytes, room)
		}
		require.Less(t, room, len(want)+blockBytes)
		u.release()
		require.Zero(t, u.bytes)
	}
}
