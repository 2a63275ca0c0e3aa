package store

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

// Locks may take an eighth of the quota. Keys do not count towards that.
func TestLocksAreLimitedToAnEighthOfTheQuota(t *testing.T) {
	const quota = 16 << 20
	s := NewOfLevel(Level)
	apply(t, s, quotaEntry(1, quota))
	long := strings.Repeat("n", 1000)
	owner := strings.Repeat("o", MaxOwnerBytes)
	take := func(from, n int) (taken int, p *trivetpb.Problem) {
		e := entryOf(1)
		for i := range n {
			e.Commands = append(e.Commands, acquire(fmt.Sprintf("%s%05d", long, from+i), owner, 60_000, 0))
		}
		for _, r := range apply(t, s, e) {
			if p = r.Problem; p == nil {
				taken++
			}
		}
		return taken, p
	}
	// The first levels had no limit, and locks from then stay.
	taken, p := take(0, 800)
	require.Nil(t, p)
	require.Equal(t, 800, taken)
	apply(t, s, quotaEntry(levels.Shares, quota))
	taken, p = take(1000, 1000)
	require.Equal(t, quota/ledger.LockShare/(1005+MaxOwnerBytes+lockOverheadBytes)-800, taken)
	require.Equal(t, trivetpb.Code_QUOTA_EXCEEDED, p.GetCode())
	require.Contains(t, p.Detail, "may take 2097152, their share of the quota")
	requireSound(t, s, true)
	first := fmt.Sprintf("%s%05d", long, 0)
	refused(t, s, 1, trivetpb.Code_QUOTA_EXCEEDED, acquire(first, owner, 60_000, 1000))
	s = restored(t, s)
	refused(t, s, 1, trivetpb.Code_QUOTA_EXCEEDED, acquire(long+"another", owner, 60_000, 0))

	// Releasing a lock makes room for a new waiter, which later gets the lock even if the quota is full by
	// then.
	second := fmt.Sprintf("%s%05d", long, 1)
	fine(t, s, 1, release(second, 2), acquire(first, owner, 60_000, 1000))
	apply(t, s, quotaEntry(levels.Shares, 1<<20))
	fine(t, s, 1, release(first, 1))
	l, held := s.Lock(first, 1)
	require.True(t, held)
	require.Equal(t, owner, l.Holder.Owner)
}

// Even if the store is full of keys, locks can be acquired.
func TestAFullStoreHasRoomForLocks(t *testing.T) {
	s := NewOfLevel(Level)
	apply(t, s, quotaEntry(levels.Shares, 1000))
	fine(t, s, 1, opCommand(putOp("k", strings.Repeat("v", 1000-1-itemOverheadBytes))))
	refused(t, s, 1, trivetpb.Code_QUOTA_EXCEEDED, opCommand(putOp("l", "")))
	fine(t, s, 1, acquire("leader", "me", 60_000, 0))
}
