package store

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// If one delete removes many keys that are in many watched ranges, one list of events is made, not
// one for each range.
func TestLargeRevisionSharesEventsAcrossRanges(t *testing.T) {
	const keys, ranges = 20_000, 100
	s := New()
	for i := 0; i < keys; i += 1000 {
		e := entryOf(1)
		for j := range 1000 {
			e.Commands = append(e.Commands, opCommand(putOp(fmt.Sprintf("key%05d", i+j), "v")))
		}
		apply(t, s, e)
	}
	var all, half, none []*Watcher
	for i := range ranges {
		all = append(all, mustWatch(t, s, &trivetpb.KeyRange{Start: []byte("k"), End: fmt.Appendf(nil, "l%d", i)}, 0))
		half = append(half, mustWatch(t, s, &trivetpb.KeyRange{Start: []byte("key10000"), End: fmt.Appendf(nil, "l%d", i)}, 0))
		none = append(none, mustWatch(t, s, &trivetpb.KeyRange{Start: []byte("l"), End: fmt.Appendf(nil, "l%d", i)}, 0))
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	apply(t, s, entryOf(1, deleteRangeOp("", "")))
	runtime.ReadMemStats(&after)
	// An event has 32 bytes, so one for each key and range would be 96 MB.
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(16<<20))
	const eventBytes = 192 // the overhead that is counted for each event
	_, retained := s.watches.Retained()
	require.Less(t, retained, int64(keys*(eventBytes+10)+2*ranges*eventBytes))

	var first *Frame
	for _, w := range append(all, half...) {
		f, err := w.Next()
		require.NoError(t, err)
		if first == nil {
			first = f
			require.Len(t, f.Events, keys)
		}
		if len(f.Events) != keys {
			require.Len(t, f.Events, keys/2)
			require.Same(t, &first.Events[keys/2], &f.Events[0])
		} else {
			require.Same(t, &first.Events[0], &f.Events[0])
		}
	}
	for _, w := range none {
		require.Empty(t, drain(t, w))
	}
}
