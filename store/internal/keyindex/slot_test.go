//go:build !race && !plainpointers

package keyindex

import (
	"fmt"
	"runtime"
	"testing"
	"weak"

	"github.com/stretchr/testify/require"
)

// TestGCDoesNotScanTable: neither if chains were added one by one, nor if a whole
// tree was. A chain that only a table has is freed.
func TestGCDoesNotScanTable(t *testing.T) {
	const n = 20_000
	var grown, filled Table
	var held []weak.Pointer[Chain]
	chains := NewTree()
	for i := range n {
		c := NewChain(fmt.Sprint("key", i))
		grown.Add(c)
		filled.Expect(c)
		chains.Add(c)
		held = append(held, weak.Make(c))
	}
	filled.Fill(chains)
	runtime.GC()
	for _, c := range held {
		require.NotNil(t, c.Value())
	}
	runtime.KeepAlive(chains)
	runtime.GC()
	for _, c := range held {
		require.Nil(t, c.Value())
	}
	require.NotZero(t, grown.shards[0].used+filled.shards[0].used) // both existed until here
}
