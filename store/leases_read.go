package store

import (
	"cmp"
	"strings"

	"trivet/store/internal/btrees"
	"trivet/store/internal/ledger"
)

// LeaseInfo describes a lease at the current replicated clock.
type LeaseInfo struct {
	ID, TTLMS uint64
	// RemainingMS is the time until the lease expires. It is 0 if the lease is due but no Expire
	// command has deleted it yet.
	RemainingMS uint64
	// ExpiresAtMS is the Unix time at which the lease of an expires_at or run_at ends. TTLMS and RemainingMS
	// are 0 if it is set.
	ExpiresAtMS uint64
	// DeadlineMS is the Unix time at which a real-time TTL ends unless it is restarted, or 0 if the lease has no
	// such deadline. The Store has no wall clock, so RemainingMS ignores it; see LimitRemaining.
	DeadlineMS uint64
	// Keys is the number of keys attached to it.
	Keys uint64
	// Lock names the lock that the lease holds, if any.
	Lock string
	// Pool names the pool, if the lease belongs to an instance.
	Pool string
	// Owner is the name of the API token that granted the lease, if any. It is empty for the lease of a lock,
	// of an instance or of a key's TTL.
	Owner string
}

// LimitRemaining makes RemainingMS the time until the earlier of a real-time TTL's deadlines, given the Unix time.
func (l *LeaseInfo) LimitRemaining(nowMS uint64) {
	if l.DeadlineMS != 0 {
		l.RemainingMS = min(l.RemainingMS, l.DeadlineMS-min(l.DeadlineMS, nowMS))
	}
}

// Lease returns the lease with the given ID, and whether it exists.
func (s *Store) Lease(id uint64) (LeaseInfo, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	l, ok := s.state.leases.byID.Get(id)
	if !ok {
		return LeaseInfo{}, false
	}
	return s.state.leaseInfo(id, l), true
}

func (st *state) leaseInfo(id uint64, l lease) LeaseInfo {
	if l.dated {
		return LeaseInfo{ID: id, ExpiresAtMS: l.deadlineMS, Keys: uint64(l.run.keys.Len())}
	}
	if l.own || l.holds() {
		l.owner = ""
	}
	return LeaseInfo{
		ID:          id,
		TTLMS:       l.ttlMS,
		RemainingMS: st.Remaining(l.deadlineMS),
		DeadlineMS:  l.realMS,
		Keys:        uint64(l.run.keys.Len()),
		Lock:        l.lock,
		Pool:        l.pool,
		Owner:       l.owner,
	}
}

// ExpiresAtMS returns the Unix time at which a lease ends unless it is renewed, or 0 if it had ended when
// the View was opened. openedMS is the Unix time of that moment. Of two deadlines, it returns the earlier.
func (v *View) ExpiresAtMS(lease, openedMS uint64) uint64 {
	l, ok := btrees.Of(v.rest.leases).Get(lease)
	if !ok || l.dated {
		return l.deadlineMS
	}
	return min(openedMS+max(l.deadlineMS, v.stats.ClockMS)-v.stats.ClockMS, cmp.Or(l.realMS, ledger.Never))
}

// DeadlineMS returns the Unix time at which a real-time TTL ends unless it is restarted, or 0 for any other
// lease. It is MaxUnixMS for a TTL that has just started while the cluster had no estimate of the time.
func (v *View) DeadlineMS(lease uint64) uint64 {
	l, _ := btrees.Of(v.rest.leases).Get(lease)
	return l.realMS
}

// RenewableTTLMS returns the TTL of a lease that only keys depend on. It returns 0 if the lease has ended,
// ends at a fixed time, or belongs to a lock or a pool.
func (v *View) RenewableTTLMS(lease uint64) uint64 {
	l, _ := btrees.Of(v.rest.leases).Get(lease)
	if l.dated || l.holds() {
		return 0
	}
	return l.ttlMS
}

// LeaseKeys returns up to limit keys of the lease in byte order, whether there are more, and whether the lease
// exists. It holds the read lock, so limit should be moderate.
func (s *Store) LeaseKeys(id uint64, limit int) (keys []string, more bool, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	l, ok := s.state.leases.byID.Get(id)
	if !ok {
		return nil, false, false
	}
	l.run.keys.Ascend("", func(key string) bool {
		if more = len(keys) >= limit; more {
			return false
		}
		keys = append(keys, key)
		return true
	})
	return keys, more, true
}

// Leases returns up to limit leases in ID order after the given ID (0 to start), and whether there are more. It
// holds the read lock, so limit should be moderate.
func (s *Store) Leases(after uint64, limit int) (infos []LeaseInfo, more bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if after == ledger.Never {
		return nil, false
	}
	btrees.Of(s.state.leases.byID.Map).Ascend(after+1, func(id uint64, l lease) bool {
		if more = len(infos) >= limit; more {
			return false
		}
		infos = append(infos, s.state.leaseInfo(id, l))
		return true
	})
	return infos, more
}

// FixedExpiryMS returns the Unix time in milliseconds at which a lease created for an expires_at or run_at
// ends. It returns 0 for any other lease.
func (v *View) FixedExpiryMS(lease uint64) uint64 {
	if l, _ := btrees.Of(v.rest.leases).Get(lease); l.dated {
		return l.deadlineMS
	}
	return 0
}

// OfLockOrPool reports whether a key is attached to the lease of a lock or a pool instance, or is under a pool's prefix.
func (v *View) OfLockOrPool(item Item) bool {
	if l, _ := btrees.Of(v.rest.leases).Get(item.Lease); l.holds() {
		return true
	}
	rest, ok := strings.CutPrefix(item.Key, "pools/")
	name, _, below := strings.Cut(rest, "/")
	if !ok || !below {
		return false
	}
	return v.rest.pools.Has(name)
}
