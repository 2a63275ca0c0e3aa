//go:build !race && !plainpointers

package keyindex

import (
	"fmt"
	"runtime"
	"testing"
	"weak"

	"github.com/stretchr/testify/require"
)

// A chain that only the table references is freed, whether it was inserted by Add or by Fill.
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
