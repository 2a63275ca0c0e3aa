package store

import (
	"trivet/internal/sizing"
	"trivet/internal/trivetpb"
)

// From levelShares on, locks have their own quota, because a million of them can take over 2 GB. It is separate
// from that of keys, so that a client that fills the store cannot block others' leader elections. These
// constants are part of the state machine and must never change.
const (
	// The lock quota is 1/lockShare of the store's quota.
	lockShare = 8
	// minLockQuota is the lower bound of the lock quota: enough for a few thousand locks.
	minLockQuota = 1 << 20
	// lockOverheadBytes approximates the memory of a lock or waiter and its lease, beyond the name and owner.
	lockOverheadBytes = 256
)

func lockBytes(name, owner string) uint64 {
	return uint64(len(name)+len(owner)) + lockOverheadBytes
}

// roomForLock rejects a request that would exceed the lock quota. Waiters are charged on arrival, so their turn
// never fails.
func (a *applier) roomForLock(c *trivetpb.LockAcquire) *trivetpb.Problem {
	if a.fits(sharedLockBytes, a.account, lockBytes(keyString(c.Name), c.Owner)) {
		return nil
	}
	return a.withTokenUsage(sharedLockBytes, a.account, problemf(trivetpb.Code_QUOTA_EXCEEDED,
		"locks and those who wait for them take %d bytes, and may take %d, their share of the quota: release some, or raise the quota on all nodes",
		a.shares[sharedLockBytes].Total(), a.lockQuota()))
}

func (st *state) lockQuota() int64 {
	const unlimited = 1 << 62
	quota := st.settings.Quota()
	if quota == 0 || st.settings.Level < levelShares {
		return unlimited
	}
	if st.settings.reserves() {
		quota = st.settings.quotaAfterReserve(sizing.UnknownReserve) // levelReserve raises the quota of the live data, but not that of locks
	}
	return int64(max(quota/lockShare, minLockQuota))
}
