package ledger

import (
	"fmt"

	"trivet/internal/fair"
	"trivet/internal/sizing"
	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// The limits of the shared resources. Apply enforces them, so they must never change.
const (
	// MaxSessions limits the sessions of clients.
	MaxSessions = 100_000
	// MaxAnswerBytes limits the cached results of all client sessions, and MaxSessionAnswerBytes those of one. A
	// command whose result does not fit is rejected; results are never evicted early.
	MaxAnswerBytes        = 128 << 20
	MaxSessionAnswerBytes = 16 << 20
	// maxKeyedBytes limits the total size of idempotency keys and their results. From levels.Shares on, the limit
	// is maxKeyedBytes2.
	maxKeyedBytes  = 256 << 20
	maxKeyedBytes2 = 512 << 20
	// MaxLeases is the limit on the number of leases. From level 2, the leases of locks have a separate limit
	// of the same size. From level 7, the leases of keys with a TTL count toward the quota instead, and the
	// limits vary with the voters' memory and the usage of each token name.
	MaxLeases = 1_000_000
	// MaxWaiters is the limit on waiters across all locks. From level 7, token names that have few waiters may
	// take the total up to a quarter beyond it (package fair).
	MaxWaiters = 100_000
	// MaxTotalInstances limits the instances of all pools.
	MaxTotalInstances = 100_000
	// The lock quota is 1/LockShare of the store's quota, but at least minLockQuota, which is enough for a few
	// thousand locks.
	LockShare    = 8
	minLockQuota = 1 << 20
)

// Resource is a bounded part of the state that is charged to token names.
type Resource int

const (
	SharedSessions Resource = iota
	SharedResultBytes
	SharedKeyedBytes
	SharedLeases
	SharedLocks
	SharedLockBytes
	SharedWaiters
	SharedInstances
	ResourceCount
)

// ResourceNames appear in errors and metrics.
var ResourceNames = [ResourceCount]string{
	SharedSessions:    "sessions",
	SharedResultBytes: "unacknowledged_bytes",
	SharedKeyedBytes:  "idempotency_bytes",
	SharedLeases:      "leases",
	SharedLocks:       "locks",
	SharedLockBytes:   "lock_bytes",
	SharedWaiters:     "lock_waiters",
	SharedInstances:   "pool_instances",
}

// Limit returns the limit of a resource, which is also the most that one token name can hold.
func (st *State) Limit(r Resource) int64 {
	full := st.fullLimit(r)
	switch r {
	case SharedResultBytes:
		return int64(max(st.Scaled(uint64(full)), MaxSessionAnswerBytes*3/2)) // one full session must not block the other sessions of its token name
	case SharedKeyedBytes, SharedLeases:
		return int64(st.Scaled(uint64(full)))
	}
	return full
}

// fullLimit returns the limit of a resource before it is scaled down to the voters' memory.
func (st *State) fullLimit(r Resource) int64 {
	switch r {
	case SharedSessions:
		return MaxSessions
	case SharedResultBytes:
		return MaxAnswerBytes
	case SharedKeyedBytes:
		if st.Settings.Level < levels.Shares {
			return maxKeyedBytes
		}
		return maxKeyedBytes2
	case SharedLockBytes:
		return st.LockQuota()
	case SharedWaiters:
		return MaxWaiters
	case SharedInstances:
		return MaxTotalInstances
	default: // leases and locks
		return MaxLeases
	}
}

// Ceiling returns the most that all token names can hold together. It is not scaled to the voters' memory,
// which may have been larger when the resource was acquired.
func (st *State) Ceiling(r Resource) int64 {
	if st.Settings.Level < levels.Fair {
		return st.fullLimit(r)
	}
	return fair.Ceiling(st.fullLimit(r))
}

// Exceeds reports whether n more units would exceed the ceiling, whoever holds them.
func (st *State) Exceeds(r Resource, n uint64) bool {
	return st.Shares[r].Total()+int64(n) > st.Ceiling(r)
}

// Fits reports whether the name may take n more units.
func (st *State) Fits(r Resource, name string, n uint64) bool {
	limit := st.Limit(r)
	if st.Settings.Level < levels.Fair {
		return st.Shares[r].Total()+int64(n) <= limit
	}
	return st.Shares[r].Allows(name, int64(n), limit)
}

// WithTokenUsage rewrites the text of a rejection to state how much of the resource the token name holds. It
// leaves the text unchanged below levels.Fair, or if the name is empty.
func (st *State) WithTokenUsage(r Resource, name string, p *trivetpb.Problem) *trivetpb.Problem {
	if st.Settings.Level >= levels.Fair && name != "" {
		p.Detail = fmt.Sprintf("the cluster's limit of %d %s is reached, and token name %q holds %d: release some, or retry later",
			st.Limit(r), ResourceNames[r], name, st.Shares[r].Held(name))
	}
	return p
}

// LockQuota returns the limit of SharedLockBytes.
func (st *State) LockQuota() int64 {
	const unlimited = 1 << 62
	quota := st.Settings.Quota()
	if quota == 0 || st.Settings.Level < levels.Shares {
		return unlimited
	}
	if st.Settings.Reserves() {
		quota = st.Settings.QuotaAfterReserve(sizing.UnknownReserve) // levels.Reserve raises the quota of the live data, but not that of locks
	}
	return int64(max(quota/LockShare, minLockQuota))
}
