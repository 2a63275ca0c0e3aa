package store

import (
	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
	"trivet/store/internal/statehash"
)

// MaxLeaseKeys is the maximum number of keys that clients can attach to a lease. All keys of a lease are
// deleted in one step. Apply enforces it, so it must never change.
const MaxLeaseKeys = 100_000

// lease is a lease in the state. Views share it, so it is replaced rather than modified.
type lease struct {
	ttlMS uint64
	// deadlineMS is when the lease becomes due. It stays valid until an entry expires it: time alone never
	// changes the state.
	deadlineMS uint64
	// realMS is the Unix time at which a real-time TTL ends, or 0 for any other lease (leases_realtime.go).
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
	// urgent marks a per-key lease in ledger.ClassTimeouts, such as that of a job in flight or a follower entry. It is
	// set only from levels.Meter on.
	urgent bool
	// provisional is set if realMS was set while the time was unknown.
	provisional bool
	// run is owned by the writer, and shared by all copies of the lease.
	run *leaseRun
	// owner is the name of the API token that made the lease, if any. The leases of locks, instances
	// and follower entries have one from levels.Fair on, and those of other keys' TTLs never.
	owner string
}

// leaseRun is the part of a lease that Views do not need.
type leaseRun struct {
	due ledger.Due
	// keys holds the keys whose newest version names the lease.
	keys btrees.KeySet
}

func (l *lease) hash(id uint64) uint64 {
	if l.pool != "" {
		return statehash.Mix(statehash.Lease, id, l.ttlMS<<1, l.deadlineMS, statehash.OfText(l.pool), l.instance) + statehash.OfOwner(id, l.owner)
	}
	h := statehash.Mix(statehash.Lease, id, cast.Bit(l.delay)<<63|cast.Bit(l.dated)<<62|cast.Bit(l.urgent)<<61|l.ttlMS<<1|cast.Bit(l.own), l.deadlineMS, statehash.OfText(l.lock)) + statehash.OfOwner(id, l.owner)
	if l.real() {
		h += statehash.Mix(statehash.RealTime, id, l.realMS<<1|cast.Bit(l.provisional))
	}
	return h
}

func (l *lease) class() ledger.DeadlineClass {
	switch {
	case l.holds():
		return ledger.ClassHolders
	case l.urgent:
		return ledger.ClassTimeouts
	case l.delay:
		return ledger.ClassDelays
	case l.own:
		return ledger.ClassTTLs
	}
	return ledger.ClassLeases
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
		id = a.GenerateID()
	} else if _, taken := a.leases.byID.Get(id); taken {
		return trivetpb.Problemf(trivetpb.Code_LEASE_EXISTS, "lease %d already exists", id)
	}
	a.addLease(id, lease{ttlMS: c.TtlMs, deadlineMS: ledger.After(a.ClockMS, c.TtlMs), owner: a.OwnerName()})
	setLeaseResult(result, id, c.TtlMs, 0)
	return nil
}

func (a *applier) leaseKeepAlive(c *trivetpb.LeaseKeepAlive, result *trivetpb.Result) *trivetpb.Problem {
	l, p := a.findLease(c.Lease)
	if p != nil {
		return p
	}
	if l.dated {
		return trivetpb.Problemf(trivetpb.Code_NO_TTL, "the lease ends at a fixed time, and cannot be renewed")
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
	l, ok := a.leases.byID.Get(id)
	if !ok {
		return l, trivetpb.Problemf(trivetpb.Code_LEASE_NOT_FOUND, "there is no lease %d", id)
	}
	return l, a.checkFollowerLease(id, l)
}

// roomForLease returns a problem if the limit on leases is reached. ofLock selects the limit for the leases of
// locks.
func (a *applier) roomForLease(ofLock bool) *trivetpb.Problem {
	r := ledger.SharedLeases
	if ofLock {
		r = ledger.SharedLocks
	}
	n := a.leasesSharingLimit(ofLock)
	if a.Fits(r, a.Account, 1) && (n < ledger.MaxLeases || a.Settings.Level >= levels.Fair) {
		return nil
	}
	return a.WithTokenUsage(r, a.Account, tooManyLeases(n))
}

// leasesSharingLimit counts the leases under the limit that ofLock selects.
func (st *state) leasesSharingLimit(ofLock bool) int {
	switch {
	case st.Settings.Level < levels.Shares:
		return st.leases.byID.Len()
	case ofLock:
		return st.leases.locks.Len() // each lock has one lease
	case st.Settings.Level >= levels.Data:
		return st.leases.byID.Len() - st.leases.locks.Len() - st.totals.ttls
	}
	return st.leases.byID.Len() - st.leases.locks.Len() // including those of instances
}

func tooManyLeases(n int) *trivetpb.Problem {
	return trivetpb.Problemf(trivetpb.Code_OVERLOADED, "the cluster already has the maximum of %d leases", n)
}

// grant creates a lease and returns its ID. The caller must have checked the limit.
func (st *state) grant(l lease) (id uint64) {
	if id = st.generateLeaseID(&l); !l.dated {
		l.deadlineMS = ledger.After(st.ClockMS, l.ttlMS)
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
		st.Shares[ledger.SharedLocks].Add(l.owner, n)
	default:
		st.Shares[ledger.SharedLeases].Add(l.owner, n)
	}
	if l.pool != "" {
		st.Shares[ledger.SharedInstances].Add(l.owner, n)
	}
}

// addLease adds a lease without keys.
func (st *state) addLease(id uint64, l lease) {
	l.run = new(leaseRun)
	st.scheduleLease(id, l)
}

// scheduleLease adds a lease whose run is already set, and may have keys, and schedules its deadline.
func (st *state) scheduleLease(id uint64, l lease) {
	l.run.due = ledger.Due{DeadlineMS: l.deadlineMS, Kind: ledger.DueLease, Class: l.class(), ID: id}
	st.leases.byID.Set(id, l)
	st.heapOf(&l).Push(&l.run.due)
	if l.provisional {
		btrees.Of(&st.leases.real.provisional).Set(id, struct{}{})
	}
	st.countLease(&l, 1)
	st.totals.rest += l.hash(id)
}

func (st *state) renew(id uint64, l lease) { st.renewFor(id, l, l.ttlMS) }

func (st *state) renewFor(id uint64, l lease, ttlMS uint64) {
	old := l
	l.ttlMS, l.deadlineMS = ttlMS, ledger.After(st.ClockMS, ttlMS)
	st.replaceLease(id, old, l)
}

// replaceLease replaces a lease that is not dated by a copy with other times.
func (st *state) replaceLease(id uint64, old, l lease) {
	st.totals.rest += l.hash(id) - old.hash(id)
	if l.run.due.DeadlineMS = l.deadlineMS; l.deadlineMS < l.run.due.At {
		st.Dues.Remove(&l.run.due)
		st.Dues.Push(&l.run.due)
	}
	st.leases.byID.Set(id, l)
}

// dropLease removes a lease that has no keys.
func (st *state) dropLease(id uint64, l lease) {
	st.totals.rest -= l.hash(id)
	st.heapOf(&l).Remove(&l.run.due)
	if l.provisional {
		btrees.Of(&st.leases.real.provisional).Delete(id)
	}
	st.countLease(&l, -1)
	st.leases.byID.Remove(id)
}

// endLease deletes a lease's keys in key order, removes the lease, and releases its lock or removes its pool
// instance. It returns the number of keys.
func (a *applier) endLease(id uint64, l lease) uint64 {
	keys := l.run.keys.All() // a copy, because erase removes them from the set one by one
	for _, key := range keys {
		c := a.keys.find(key)
		a.erase(c, c.Newest())
	}
	a.leases.orphans = a.leases.orphans[:0] // erase may have listed the lease as an orphan, but it is dropped here
	a.dropLease(id, l)
	if l.delay || a.Settings.Level >= levels.Groups { // a client may have attached a job's delayed/ID to another kind of lease
		for _, key := range keys {
			a.leasedKeyDeleted(key)
		}
	}
	if l.lock != "" {
		a.lockEnded(l.lock, l.owner)
	}
	if l.pool != "" {
		a.poolWriter().InstanceEnded(l.pool, l.instance)
	}
	return uint64(len(keys))
}

// generateLeaseID is like GenerateID, except that the delays of jobs get ascending IDs. Leases with the same
// deadline expire in ID order, so jobs that are due together become ready in commit order.
func (st *state) generateLeaseID(l *lease) uint64 {
	const first = 1 << 40 // above the IDs that people type
	if l.delay && st.Settings.Level >= levels.Groups {
		for range 4 { // a caller may have chosen a long run of these IDs
			if id, ok := st.tryID(first + st.nextID); ok {
				return id
			}
		}
	}
	return st.GenerateID()
}

// LeaseTimes implements pools.Leases.
func (room *leaseRoom) LeaseTimes(id uint64) (ttlMS, deadlineMS uint64) {
	l, _ := room.byID.Get(id)
	return l.ttlMS, l.deadlineMS
}
