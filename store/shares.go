package store

import (
	"fmt"

	"trivet/internal/fair"
	"trivet/internal/trivetpb"
)

// resource is a bounded part of the state that is charged to token names.
type resource int

const (
	sharedSessions resource = iota
	sharedResultBytes
	sharedKeyedBytes
	sharedLeases
	sharedLocks
	sharedLockBytes
	sharedWaiters
	sharedInstances
	resourceCount
)

// resourceNames appear in errors and metrics.
var resourceNames = [resourceCount]string{
	sharedSessions:    "sessions",
	sharedResultBytes: "unacknowledged_bytes",
	sharedKeyedBytes:  "idempotency_bytes",
	sharedLeases:      "leases",
	sharedLocks:       "locks",
	sharedLockBytes:   "lock_bytes",
	sharedWaiters:     "lock_waiters",
	sharedInstances:   "pool_instances",
}

// limit returns the limit of a resource, which is also the most that one token name can hold.
func (st *state) limit(r resource) int64 {
	full := st.fullLimit(r)
	switch r {
	case sharedResultBytes:
		return int64(max(st.scaled(uint64(full)), MaxSessionAnswerBytes*3/2)) // one full session must not block the other sessions of its token name
	case sharedKeyedBytes, sharedLeases:
		return int64(st.scaled(uint64(full)))
	}
	return full
}

// fullLimit returns the limit of a resource before it is scaled down to the voters' memory.
func (st *state) fullLimit(r resource) int64 {
	switch r {
	case sharedSessions:
		return maxSessions
	case sharedResultBytes:
		return MaxAnswerBytes
	case sharedKeyedBytes:
		if st.settings.Level < levelShares {
			return maxKeyedBytes
		}
		return maxKeyedBytes2
	case sharedLockBytes:
		return st.lockQuota()
	case sharedWaiters:
		return maxWaiters
	case sharedInstances:
		return maxTotalInstances
	default: // leases and locks
		return maxLeases
	}
}

// ceiling returns the most that all token names can hold together. It is not scaled to the voters' memory,
// which may have been larger when the resource was acquired.
func (st *state) ceiling(r resource) int64 {
	if st.settings.Level < levelFair {
		return st.fullLimit(r)
	}
	return fair.Ceiling(st.fullLimit(r))
}

// exceeds reports whether n more units would exceed the ceiling, whoever holds them.
func (st *state) exceeds(r resource, n uint64) bool {
	return st.shares[r].Total()+int64(n) > st.ceiling(r)
}

// fits reports whether the name may take n more units.
func (st *state) fits(r resource, name string, n uint64) bool {
	limit := st.limit(r)
	if st.settings.Level < levelFair {
		return st.shares[r].Total()+int64(n) <= limit
	}
	return st.shares[r].Allows(name, int64(n), limit)
}

// withTokenUsage rewrites the text of a rejection to state how much of the resource the token name holds. It
// leaves the text unchanged below levelFair, or if the name is empty.
func (st *state) withTokenUsage(r resource, name string, p *trivetpb.Problem) *trivetpb.Problem {
	if st.settings.Level >= levelFair && name != "" {
		p.Detail = fmt.Sprintf("the cluster's limit of %d %s is reached, and token name %q holds %d: release some, or retry later",
			st.limit(r), resourceNames[r], name, st.shares[r].Held(name))
	}
	return p
}

// Usage is how much of a shared resource one token name holds.
type Usage = fair.Usage

// HeavyUsers returns, for each shared resource that is at least three quarters used, the token names that hold
// at least an eighth of its limit.
func (s *Store) HeavyUsers() []Usage {
	s.mu.rLockNow()
	defer s.mu.RUnlock()
	var heavy []Usage
	for r := range resourceCount {
		heavy = append(heavy, s.state.shares[r].HeavyUsers(resourceNames[r], s.state.limit(r))...)
	}
	return heavy
}
