package store

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// idle applies what a leader proposes while nobody writes, until nothing is due, and returns the
// number of entries.
func idle(t *testing.T, s *Store) (entries int) {
	for {
		next, ok := s.NextDeadline()
		if !ok {
			return entries
		}
		entries++
		require.Less(t, entries, 1000, "it never ends")
		apply(t, s, &trivetpb.Entry{ClockMs: max(next, s.ClockMS()), Commands: []*trivetpb.Command{expire()}})
	}
}

// Compacted tombstones are freed even without further writes, so reads need not skip them.
func TestIdleStoreFreesTombstones(t *testing.T) {
	const keys = 20_000
	s := New()
	e := entryOf(1)
	for i := range keys {
		e.Commands = append(e.Commands, opCommand(putOp(fmt.Sprintf("key%05d", i), strings.Repeat("v", 100))))
	}
	apply(t, s, e)
	apply(t, s, entryOf(2, deleteRangeOp("", "")))
	// An open View pins what it needs, and the pinned changes schedule no deadline.
	old := view(t, s, 2)
	idle(t, s)
	require.Equal(t, s.Revision(), s.Stats().CompactRevision)
	require.Equal(t, keys, s.state.keys.tree.Len())
	require.EqualValues(t, 1, old.Count(nil))
	old.Close()

	apply(t, s, &trivetpb.Entry{}) // any entry
	require.LessOrEqual(t, idle(t, s), 2*keys/cutByExpire+1)
	require.Zero(t, s.state.keys.tree.Len())
	require.Zero(t, s.state.keys.history.changes.n)
	requireSound(t, s, true)
}

// Under steady writes, tombstones are freed without any Expire command.
func TestBusyStoreFreesTombstonesWithoutExpire(t *testing.T) {
	s := New()
	keepRevisions(t, s, 1)
	e := entryOf(1)
	for i := range 5000 {
		e.Commands = append(e.Commands, opCommand(putOp(fmt.Sprintf("key%05d", i), "")))
	}
	apply(t, s, e)
	open := view(t, s, 0)
	apply(t, s, entryOf(2, deleteRangeOp("", "")))
	apply(t, s, entryOf(2, putOp("k", "")))
	open.Close()
	require.True(t, s.state.keys.canCut())
	for clock := uint64(2); s.state.keys.canCut(); clock += cutPauseMS - 1 {
		apply(t, s, entryOf(clock, putOp("k", "")))
		next, ok := s.NextDeadline()
		require.True(t, !ok || next > clock+cutPauseMS-1)
	}
	require.Less(t, s.state.keys.tree.Len(), 5)
}
