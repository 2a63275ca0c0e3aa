package store

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

func TestWatchersThatCatchUpShareTheEventsOfALargeRevision(t *testing.T) {
	s := New()
	readChanges := s.watches.Limits.ReadChanges
	for i := range 2 * readChanges {
		mustApply(t, s, putText(fmt.Sprintf("k%04d", i), ""))
	}
	mustApply(t, s, opCommand(&trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Range: PrefixRange([]byte("k"))}}}))
	frameOf := func(prefix string) *Frame {
		f, err := mustWatch(t, s, PrefixRange([]byte(prefix)), s.Revision()).Next()
		require.NoError(t, err)
		return f
	}
	all := frameOf("k")
	require.Len(t, all.Events, 2*readChanges)
	require.Same(t, &all.Events[0], &frameOf("").Events[0])
	require.Same(t, &all.Events[1000], &frameOf("k1").Events[0])
	require.Nil(t, frameOf("other"))
}
