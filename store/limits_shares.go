package store

import (
	"iter"

	"trivet/internal/fair"
	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/ledger"
)

// Usage is how much of a shared resource one token name holds.
type Usage = fair.Usage

// HeavyUsers returns, for each shared resource that is at least three quarters used, the token names that hold
// at least an eighth of its limit.
func (s *Store) HeavyUsers() []Usage {
	s.mu.rLockNow()
	defer s.mu.RUnlock()
	var heavy []Usage
	for r := range ledger.ResourceCount {
		heavy = append(heavy, s.state.Shares[r].HeavyUsers(ledger.ResourceNames[r], s.state.Limit(r))...)
	}
	return heavy
}

// Releases yields the commands that free what a token name holds: its sessions and, if leases is set, also its
// lock waits and its leases, including those of locks, pool instances and follower entries. Idempotency keys
// are left to expire, because a retry would otherwise be applied twice.
func (v *View) Releases(name string, leases bool) iter.Seq[*trivetpb.Command] {
	return func(yield func(*trivetpb.Command) bool) {
		if name == "" { // it would match members' sessions and all keys with a TTL
			return
		}
		for id := range v.rest.sessions.OwnedBy(name) {
			if !yield(&trivetpb.Command{Command: &trivetpb.Command_SessionClose{SessionClose: &trivetpb.SessionClose{Session: id}}}) {
				return
			}
		}
		more := leases
		btrees.Of(v.rest.waiters).Scan(func(token uint64, w waiter) bool {
			if more && w.account == name {
				cancel := &trivetpb.LockCancel{Name: []byte(w.lock), Token: token, Release: true}
				more = yield(&trivetpb.Command{Command: &trivetpb.Command_LockCancel{LockCancel: cancel}})
			}
			return more
		})
		btrees.Of(v.rest.leases).Scan(func(id uint64, l lease) bool {
			if more && l.owner == name {
				more = yield(&trivetpb.Command{Command: &trivetpb.Command_LeaseRevoke{LeaseRevoke: &trivetpb.LeaseRevoke{Lease: id}}})
			}
			return more
		})
	}
}
