package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// A request for a lock takes over the position of an earlier one, with a wait of its own. If there
// is no such position it begins at the end, like any other.
func TestContinuedLockRequestKeepsTheEarlierRequestsQueuePosition(t *testing.T) {
	going := func(lock, after string) *trivetpb.Command {
		c := acquire(lock, "B again", 2000, 5000)
		c.GetLockAcquire().Continues = []byte(after)
		return c
	}
	for _, level := range []uint64{levels.Continues, levels.Continues - 1} {
		s := New()
		apply(t, s, levelEntry(level))
		a := fine(t, s, 0, acquire("l", "A", 60_000, 0)).GetLock().Holder
		b := fine(t, s, 0, under(acquire("l", "B", 9000, 5000), "b1", "b1")).GetLock()
		require.True(t, b.Waiting)
		c := fine(t, s, 1000, acquire("l", "C", 9000, 60_000)).GetLock().Holder

		again := fine(t, s, 4000, under(going("l", "b1"), "b2", "b2")).GetLock()
		require.True(t, again.Waiting)
		if level < levels.Continues {
			require.Greater(t, again.Holder.Token, c.Token)
			continue
		}
		require.Equal(t, b.Holder, again.Holder, "all but the wait is as it was")
		restored(t, s)
		info, _ := s.Lock("l", 10)
		require.Len(t, info.Queue, 2)
		require.EqualValues(t, 5000, info.Queue[0].RemainingMS)
		fine(t, s, 8000, expire()) // after the end of the first wait
		require.Equal(t, again.Holder, fine(t, s, 8000, under(going("l", "b1"), "b2", "b2")).GetLock().Holder, "a repeat")

		other := fine(t, s, 8000, acquire("other", "", 60_000, 0), going("other", "b2")).GetLock()
		require.Greater(t, other.Holder.Token, c.Token, "the place is one in the queue of l")
		fine(t, s, 8500, release("l", a.Token))
		held := fine(t, s, 8600, under(going("l", "b2"), "b3", "b3")).GetLock()
		require.False(t, held.Waiting, "its turn has come meanwhile")
		require.Equal(t, b.Holder.Token, held.Holder.Token)
		fine(t, s, 8700, release("l", b.Holder.Token))
		require.Greater(t, fine(t, s, 8800, going("l", "b3")).GetLock().Holder.Token, c.Token, "it is over")
		require.Greater(t, fine(t, s, 8900, going("l", "nobody's")).GetLock().Holder.Token, c.Token)
		refused(t, s, 8900, trivetpb.Code_BAD_REQUEST, going("l", string(make([]byte, MaxIdempotencyKeyBytes+1))))
	}
}

// A cancellation names its request, so it does not affect a later one that has taken over the position.
func TestCancelingALockRequestDoesNotCancelItsContinuation(t *testing.T) {
	s := New()
	apply(t, s, levelEntry(levels.Continues))
	a := fine(t, s, 0, acquire("l", "A", 60_000, 0)).GetLock().Holder
	first := fine(t, s, 0, under(acquire("l", "B", 9000, 3000), "b1", "b1")).GetLock()
	require.EqualValues(t, 3000, first.DeadlineMs)
	going := acquire("l", "B", 9000, 30_000)
	going.GetLockAcquire().Continues = []byte("b1")
	second := fine(t, s, 1000, under(going, "b2", "b2")).GetLock()
	require.EqualValues(t, 31_000, second.DeadlineMs)
	require.Equal(t, first.Holder.Token, second.Holder.Token)

	end := func(of *trivetpb.LockResult) *trivetpb.Command {
		c := cancel("l", of.Holder.Token, false)
		c.GetLockCancel().DeadlineMs = of.DeadlineMs
		return c
	}
	fine(t, s, 3000, expire())
	refused(t, s, 3000, trivetpb.Code_GUARD_FAILED, end(first))
	info, _ := s.Lock("l", 1)
	require.Equal(t, 1, info.Waiting)
	fine(t, s, 3000, end(second))
	info, _ = s.Lock("l", 1)
	require.Zero(t, info.Waiting)

	// If the lock is already held, the result says so, whichever request acquired it.
	third := fine(t, s, 4000, acquire("l", "C", 9000, 3000)).GetLock()
	fine(t, s, 4000, release("l", a.Token))
	third.DeadlineMs++
	require.Equal(t, third.Holder.Token, fine(t, s, 4000, end(third)).GetLock().Holder.Token)
}
