package store

import (
	"bytes"
	"fmt"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// Keys must survive garbage collections while other keys come and go, and freed memory is overwritten.
func TestKeysSurviveGarbageCollection(t *testing.T) {
	s := New()
	apply := func(commands ...*trivetpb.Command) {
		_, err := s.Apply(s.Index()+1, &trivetpb.Entry{Commands: commands})
		require.NoError(t, err)
	}
	// Only one revision is retained, so that deleted keys are removed soon.
	apply(&trivetpb.Command{Command: &trivetpb.Command_Marker{Marker: &trivetpb.Marker{
		Settings: &trivetpb.Settings{HistoryMs: 1, HistoryRevisions: 1}}}})
	const n = 4_000
	key := func(i int) []byte { return fmt.Appendf(nil, "key%06d", i) }
	for round := range 4 {
		for i := range n {
			apply(putCommand(key(round*n+i), []byte("value")))
			if i%2 == 1 { // half of them stay
				apply(&trivetpb.Command{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Delete{
					Delete: &trivetpb.DeleteOp{Key: key(round*n + i)}}}}})
			}
		}
		runtime.GC()
		var taken [][]byte
		for range 10 * n {
			taken = append(taken, bytes.Repeat([]byte{0xff}, 32))
		}
		for i := range (round + 1) * n {
			_, found, _ := s.Get(key(i))
			require.Equal(t, i%2 == 0, found, "%s", key(i))
		}
		runtime.KeepAlive(taken)
	}
	require.Less(t, s.state.keys.tree.Len(), 2*n+10, "those that were deleted have left")
}
