package store

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
	"trivet/store/internal/pools"
)

func undrainInstance(pool, id string) *trivetpb.Command {
	c := drainInstance(pool, id, 0)
	c.GetPoolDrain().Undo = true
	return c
}

func holdInstance(pool, id string) *trivetpb.Command {
	c := drainInstance(pool, id, 0)
	c.GetPoolDrain().Hold = true
	return c
}

func TestUndrainReturnsAnInstanceToService(t *testing.T) {
	s := pooled(t, 8)
	drained := join("b", "two", "h:2")
	drained.GetPoolJoin().Drained = true
	fine(t, s, 0, join("b", "one", "h:1"))
	for _, c := range []*trivetpb.Command{drained, undrainInstance("b", "one"), holdInstance("b", "one")} {
		refused(t, s, 0, trivetpb.Code_BAD_REQUEST, c)
	}
	apply(t, s, levelEntry(levels.Undrain))
	fine(t, s, 0, drained)
	at(t, s, 1000, expire())
	require.Zero(t, handOver(t, s, "b"))
	fine(t, s, 1000, undrainInstance("b", "two"), undrainInstance("b", "two"))
	at(t, s, 2000, expire())
	handOver(t, s, "b")
	require.Equal(t, "one=4 two=4", shares(s, "b"))

	// A drain that is undone before any release leaves the pool balanced too.
	fine(t, s, 2000, drainInstance("b", "one", 0), undrainInstance("b", "one"))
	at(t, s, 3000, expire())
	handOver(t, s, "b")
	require.Equal(t, "one=4 two=4", shares(s, "b"))
	requirePublished(t, s, "b")
	refused(t, s, 3000, trivetpb.Code_POOL_NOT_FOUND, undrainInstance("b", "three"))
}

func TestHeldPoolInstanceRejoinsDrained(t *testing.T) {
	s := pooled(t, 4)
	apply(t, s, levelEntry(levels.Undrain))
	refused(t, s, 0, trivetpb.Code_POOL_NOT_FOUND, holdInstance("b", "one"))
	fine(t, s, 0, join("b", "one", "h:1"), holdInstance("b", "one"), leavePool("b", "one", 0))
	s = restored(t, s)
	fine(t, s, 0, join("b", "one", "h:1"))
	require.Equal(t, "one=0", shares(s, "b"))
	fine(t, s, 0, leavePool("b", "one", 0), undrainInstance("b", "one"), join("b", "one", "h:1"))
	require.Equal(t, "one=4", shares(s, "b"))

	for i := range pools.MaxHolds {
		id := fmt.Sprint("i", i)
		apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{join("b", id, "h:2"), holdInstance("b", id)}})
	}
	refused(t, s, 0, trivetpb.Code_POOL_CONFLICT, holdInstance("b", "one"))
	fine(t, s, 0, holdInstance("b", "i0"), deletePool("b", true))
	require.Empty(t, contents(view(t, s, 0)))
}

func TestPoolDeleteCompletesEvenIfItsEntryHasReachedTheWorkLimit(t *testing.T) {
	s := storeAt(t, Level)
	fillStore(t, s, EntryWork/keyWork, func(i int) *trivetpb.Op { return putOp(fmt.Sprint("old/", i), "") })
	for _, c := range []*trivetpb.Command{putPool("b", 256), join("b", "one", "h:1"), join("b", "two", "h:2"), holdInstance("b", "two")} {
		fineFast(t, s, c)
	}
	for _, r := range apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{opCommand(deleteRangeOp("old/", "old0")), deletePool("b", true)}}) {
		require.Nil(t, r.Problem)
	}
	require.Empty(t, contents(view(t, s, 0)))
}
