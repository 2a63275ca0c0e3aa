package store

import (
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/ledger"
)

// From levels.Shares on, locks have their own quota, because a million of them can take over 2 GB. It is separate
// from that of keys, so that a client that fills the store cannot block others' leader elections.

// lockOverheadBytes approximates the memory of a lock or waiter and its lease, beyond the name and owner. It is part of
// the state machine and must never change.
const lockOverheadBytes = 256

func lockBytes(name, owner string) uint64 {
	return uint64(len(name)+len(owner)) + lockOverheadBytes
}

// roomForLock rejects a request that would exceed the lock quota. Waiters are charged on arrival, so their turn
// never fails.
func (a *applier) roomForLock(c *trivetpb.LockAcquire) *trivetpb.Problem {
	if a.Fits(ledger.SharedLockBytes, a.Account, lockBytes(cast.String(c.Name), c.Owner)) {
		return nil
	}
	return a.WithTokenUsage(ledger.SharedLockBytes, a.Account, trivetpb.Problemf(trivetpb.Code_QUOTA_EXCEEDED,
		"locks and those who wait for them take %d bytes, and may take %d, their share of the quota: release some, or raise the quota on all nodes",
		a.Shares[ledger.SharedLockBytes].Total(), a.LockQuota()))
}
