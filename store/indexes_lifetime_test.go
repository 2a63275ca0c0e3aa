package store

import (
	"fmt"
	"runtime"
	"testing"
	"weak"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// Index pages hide their pointers, so only a View's key tree keeps these chains from the collector.
func TestOpenViewKeepsItsIndexedKeysFromBeingGarbageCollected(t *testing.T) {
	s := withIndexOptions(t)
	fine(t, s, 0, createIndex(indexSpec("v", "a/", true, "/v")))
	empty := snapshotOf(t, s).Bytes()
	var keys []string
	for i := range 200 {
		keys = append(keys, fmt.Sprintf("a/%03d", i))
		do(t, s, putOp(keys[i], fmt.Sprintf(`{"v":"%03d"}`, i)))
	}
	s = restored(t, s)
	v, chain := view(t, s, 0), weak.Make(s.state.keys.table.Find(keys[100]))
	compact := func() {
		fine(t, s, 0, &trivetpb.Command{Command: &trivetpb.Command_Compact{Compact: &trivetpb.Compact{Revision: s.Revision()}}})
	}
	for i, step := range []func(){
		compact,
		func() { s.Defragment(func() bool { return true }) },
		func() { do(t, s, deleteRangeOp("a/", "a0")) },
		compact,
		func() { fine(t, s, 0, dropIndex("v")) },
		func() { fine(t, s, 0, uploadAll(1, empty, 1<<20)...) },
	} {
		step()
		runtime.GC()
		require.NotNil(t, chain.Value(), "step %d", i)
		require.Equal(t, keys, queryKeys(t, v, "v", IndexQuery{}), "step %d", i)
	}
}
