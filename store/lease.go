package store

import "trivet/internal/trivetpb"

// Limits of leases. Apply enforces them, so they must never change.
const (
	// maxLeases is the limit on the number of leases. From level 2, the leases of locks have a separate limit
	// of the same size. From level 7, the leases of keys with a TTL count toward the quota instead, and the
	// limits vary with the voters' memory and the usage of each token name (shares.go).
	maxLeases = 1_000_000
	// MaxLeaseKeys is the maximum number of keys that clients can attach to a lease. All keys of a lease are
	// deleted in one step.
	MaxLeaseKeys = 100_000
)

// lease is a lease in the state. Views share it, so it is replaced rather than modified.
type lease struct {
	ttlMS uint64
	// deadlineMS is when the lease becomes due. It stays valid until an entry expires it: time alone never
	// changes the state.
	deadlineMS uint64
	// realMS is the Unix time at which a real-time TTL ends, or 0 for any other lease (realtime.go).
	realMS uint64
	// lock names the lock that this lease holds, if any.
	lock string
	// pool and instance are the pool's name and the instance's token, if this is an instance's lease.
	pool     string
	instance uint64
	// own marks a per-key lease, which implements a TTL and ends with its last key.
	own bool
	// delay marks the per-key lease of a delayed job, which becomes ready when the lease ends.
	delay bool
	// dated marks a per-key lease whose deadline is a Unix time. It has no TTL.
	dated bool
	// urgent marks a per-key lease in classTimeouts, such as that of a job in flight or a follower entry. It is
	// set only from levelMeter on.
	urgent bool
	// provisional is set if realMS was set while the time was unknown.
	provisional bool
	// run is owned by the writer, and shared by all copies of the lease.
	run *leaseRun
	// owner is the name of the API token that made the lease, if any. The leases of locks, instances
	// and follower entries have one from levelFair on, and those of other keys' TTLs never.
	owner string
}

// leaseRun is the part of a lease that Views do not need.
type leaseRun struct {
	due due
	// keys holds the keys whose newest version names the lease.
	keys keySet
}

func (l *lease) hash(id uint64) uint64 {
	if l.pool != "" {
		return mix(hashLease, id, l.ttlMS<<1, l.deadlineMS, textHash(l.pool), l.instance) + ownerHash(id, l.owner)
	}
	h := mix(hashLease, id, bit(l.delay)<<63|bit(l.dated)<<62|bit(l.urgent)<<61|l.ttlMS<<1|bit(l.own), l.deadlineMS, textHash(l.lock)) + ownerHash(id, l.owner)
	if l.real() {
		h += mix(hashRealTime, id, l.realMS<<1|bit(l.provisional))
	}
	return h
}

func (l *lease) class() deadlineClass {
	switch {
	case l.holds():
		return classHolders
	case l.urgent:
		return classTimeouts
	case l.delay:
		return classDelays
	case l.own:
		return classTTLs
	}
	return classLeases
}

// holds reports whether a lock or an instance depends on the lease. A restore drops such leases.
func (l *lease) holds() bool { return l.lock != "" || l.pool != "" }

func (a *applier) leaseGrant(c *trivetpb.LeaseGrant, result *trivetpb.Result) *trivetpb.Problem {
	if p := a.roomForLease(false); p != nil {
		return p
	}
	a.meter(deadlineWork)
	id := c.Id
	if id == 0 {
		id = a.generateID()
	} else if _, taken := a.leases.get(id); taken {
		return problemf(trivetpb.Code_LEASE_EXISTS, "lease %d already exists", id)
	}
	a.addLease(id, lease{ttlMS: c.TtlMs, deadlineMS: after(a.clockMS, c.TtlMs), owner: a.ownerName()})
	setLeaseResult(result, id, c.TtlMs, 0)
	return nil
}

func (a *applier) leaseKeepAlive(c *trivetpb.LeaseKeepAlive, result *trivetpb.Result) *trivetpb.Problem {
	l, p := a.findLease(c.Lease)
	if p != nil {
		return p
	}
	if l.dated {
		return problemf(trivetpb.Code_NO_TTL, "the lease ends at a fixed time, and cannot be renewed")
	}
	if l.real() && !l.renewsCheaply() {
		if p := a.budget.afford(l.restartWork()); p != nil {
			return p
		}
	}
	a.meter(l.restartWork())
	a.restart(c.Lease, l, l.ttlMS)
	setLeaseResult(result, c.Lease, l.ttlMS, 0)
	return nil
}

// renewsCheaply reports whether a keep-alive is light work. That of a TTL checks the permission for each key.
func (l *lease) renewsCheaply() bool {
	return !l.own || l.run.keys.Len() <= lightWork && l.restartWork() <= lightWork
}

// leaseRevoke removes a lease and deletes its keys in one revision. Revoking a lock's lease releases the lock.
func (a *applier) leaseRevoke(c *trivetpb.LeaseRevoke, result *trivetpb.Result) *trivetpb.Problem {
	l, p := a.findLease(c.Lease)
	if p != nil {
		return p
	}
	if p := a.budget.afford(uint64(l.run.keys.Len()) * keyWork); p != nil {
		return p
	}
	setLeaseResult(result, c.Lease, l.ttlMS, a.endLease(c.Lease, l))
	return nil
}

func setLeaseResult(result *trivetpb.Result, id, ttlMS, deleted uint64) {
	result.Result = &trivetpb.Result_Lease{Lease: &trivetpb.LeaseResult{Lease: id, TtlMs: ttlMS, Deleted: deleted}}
}

func (a *applier) findLease(id uint64) (lease, *trivetpb.Problem) {
	l, ok := a.leases.get(id)
	if !ok {
		return l, problemf(trivetpb.Code_LEASE_NOT_FOUND, "there is no lease %d", id)
	}
	return l, a.checkFollowerLease(id, l)
}

// roomForLease returns a problem if the limit on leases is reached. ofLock selects the limit for the leases of
// locks.
func (a *applier) roomForLease(ofLock bool) *trivetpb.Problem {
	r := sharedLeases
	if ofLock {
		r = sharedLocks
	}
	n := a.leasesSharingLimit(ofLock)
	if a.fits(r, a.account, 1) && (n < maxLeases || a.settings.Level >= levelFair) {
		return nil
	}
	return a.withTokenUsage(r, a.account, tooManyLeases(n))
}

// leasesSharingLimit counts the leases under the limit that ofLock selects.
func (st *state) leasesSharingLimit(ofLock bool) int {
	switch {
	case st.settings.Level < levelShares:
		return st.leases.len()
	case ofLock:
		return st.locks.len() // each lock has one lease
	case st.settings.Level >= levelData:
		return st.leases.len() - st.locks.len() - st.totals.ttls
	}
	return st.leases.len() - st.locks.len() // including those of instances
}

func tooManyLeases(n int) *trivetpb.Problem {
	return problemf(trivetpb.Code_OVERLOADED, "the cluster already has the maximum of %d leases", n)
}

// grant creates a lease and returns its ID. The caller must have checked the limit.
func (st *state) grant(l lease) (id uint64) {
	if id = st.generateLeaseID(&l); !l.dated {
		l.deadlineMS = after(st.clockMS, l.ttlMS)
	}
	st.addLease(id, l)
	return id
}

// countLease adds n to the counters for l's kind of lease. n is negative for a removal.
func (st *state) countLease(l *lease, n int64) {
	switch {
	case l.own:
		st.totals.ttls += int(n)
	case l.lock != "":
		st.shares[sharedLocks].Add(l.owner, n)
	default:
		st.shares[sharedLeases].Add(l.owner, n)
	}
	if l.pool != "" {
		st.shares[sharedInstances].Add(l.owner, n)
	}
}

// addLease adds a lease without keys.
func (st *state) addLease(id uint64, l lease) {
	l.run = new(leaseRun)
	st.scheduleLease(id, l)
}

// scheduleLease adds a lease whose run is already set, and may have keys, and schedules its deadline.
func (st *state) scheduleLease(id uint64, l lease) {
	l.run.due = due{deadlineMS: l.deadlineMS, kind: dueLease, class: l.class(), id: id}
	st.leases.set(id, l)
	st.heapOf(&l).push(&l.run.due)
	if l.provisional {
		btreeOf(&st.real.provisional).Set(id, struct{}{})
	}
	st.countLease(&l, 1)
	st.totals.rest += l.hash(id)
}

func (st *state) renew(id uint64, l lease) { st.renewFor(id, l, l.ttlMS) }

func (st *state) renewFor(id uint64, l lease, ttlMS uint64) {
	old := l
	l.ttlMS, l.deadlineMS = ttlMS, after(st.clockMS, ttlMS)
	st.replaceLease(id, old, l)
}

// replaceLease replaces a lease that is not dated by a copy with other times.
func (st *state) replaceLease(id uint64, old, l lease) {
	st.totals.rest += l.hash(id) - old.hash(id)
	if l.run.due.deadlineMS = l.deadlineMS; l.deadlineMS < l.run.due.at {
		st.dues.remove(&l.run.due)
		st.dues.push(&l.run.due)
	}
	st.leases.set(id, l)
}

// dropLease removes a lease that has no keys.
func (st *state) dropLease(id uint64, l lease) {
	st.totals.rest -= l.hash(id)
	st.heapOf(&l).remove(&l.run.due)
	if l.provisional {
		btreeOf(&st.real.provisional).Delete(id)
	}
	st.countLease(&l, -1)
	st.leases.remove(id)
}

// endLease deletes a lease's keys in key order, removes the lease, and releases its lock or removes its pool
// instance. It returns the number of keys.
func (a *applier) endLease(id uint64, l lease) uint64 {
	keys := l.run.keys.all() // a copy, because erase removes them from the set one by one
	for _, key := range keys {
		c := a.table.Find(key)
		a.erase(c, c.Newest())
	}
	a.orphans = a.orphans[:0] // erase may have listed the lease as an orphan, but it is dropped here
	a.dropLease(id, l)
	if l.delay || a.settings.Level >= levelGroups { // a client may have attached a job's delayed/ID to another kind of lease
		for _, key := range keys {
			a.leasedKeyDeleted(key)
		}
	}
	if l.lock != "" {
		a.lockEnded(l.lock, l.owner)
	}
	if l.pool != "" {
		a.instanceEnded(l)
	}
	return uint64(len(keys))
}
