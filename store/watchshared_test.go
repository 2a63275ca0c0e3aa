package store

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

func TestWatchersThatCatchUpShareTheEventsOfALargeRevision(t *testing.T) {
	s := New()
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

func TestWatcherWaitsForACatchUpSlotWithoutBlockingWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New()
		mustApply(t, s, putText("k", ""))
		w := mustWatch(t, s, nil, 2)
		for range cap(s.watches.catchingUp) {
			s.watches.catchingUp <- struct{}{}
		}
		got := make(chan *Frame, 1)
		go func() {
			f, _ := w.Next()
			got <- f
		}()
		synctest.Wait()
		require.Empty(t, got)
		mustApply(t, s, putText("k", ""))
		<-s.watches.catchingUp
		require.EqualValues(t, 2, (<-got).Revision)
	})
}
