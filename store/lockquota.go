package store

import (
	"trivet/internal/sizing"
	"trivet/trivetpb"
)

// From levelShares on, locks have a share of the quota for themselves, because a million of them
// can take more than two gigabytes. It is separate, so that a client that fills the store with keys
// cannot prevent others from electing a leader with a lock. These are part of the state machine and
// must never change.
const (
	// lockShare: the share is 1/lockShare of the quota.
	lockShare = 8
	// minLockQuota is the share for locks if the quota is very small: enough for some thousands.
	minLockQuota = 1 << 20
	// lockOverheadBytes is the size of a lock or a waiter beside name and owner: about what it
	// takes in memory, with its lease.
	lockOverheadBytes = 256
)

func lockBytes(name, owner string) uint64 {
	return uint64(len(name)+len(owner)) + lockOverheadBytes
}

// roomForLock refuses a request for a lock if there is no room for it. A request that already waits
// is never refused the lock when its turn comes.
func (a *applier) roomForLock(c *trivetpb.LockAcquire) *trivetpb.Problem {
	if a.fits(sharedLockBytes, a.account, lockBytes(keyString(c.Name), c.Owner)) {
		return nil
	}
	return a.blame(sharedLockBytes, a.account, problemf(trivetpb.Code_QUOTA_EXCEEDED,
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
		quota = st.settings.quotaAfterReserve(sizing.UnknownReserve) // only the live data has more room from LevelReserve
	}
	return int64(max(quota/lockShare, minLockQuota))
}
