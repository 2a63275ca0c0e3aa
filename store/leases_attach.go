package store

import (
	"slices"

	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/datetree"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

// A key's newest version names its lease, and each lease has the set of its keys. Once a state is loaded, only
// write, erase and undo update those sets (through moveLease), so the two always agree.

// leaseFor returns the lease that a put attaches its key to: the named one, a new one for its TTL or
// expires_at, or 0.
func (a *applier) leaseFor(op *trivetpb.PutOp, key string) (uint64, *trivetpb.Problem) {
	switch {
	case op.ExpiresAtMs != 0 && op.TtlMs != 0:
		l := lease{ttlMS: op.TtlMs}
		a.startRealTime(&l, op.ExpiresAtMs)
		return a.grantPerKeyLease(l), nil
	case op.ExpiresAtMs != 0:
		return a.grantUntil(op.ExpiresAtMs, false), nil
	case op.TtlMs != 0:
		// From levels.Shares on, overLeases checks the limit at the end of the command.
		if a.Settings.Level < levels.Shares {
			if p := a.roomForLease(false); p != nil {
				return 0, p
			}
		}
		l := lease{ttlMS: op.TtlMs, owner: a.followerOwner(op.Key), urgent: access.FollowedPool(op.Key) != nil}
		if op.TtlPauses {
			return a.grantPerKeyLease(l), nil
		}
		return a.grantKeyTTL(key, l), nil
	case op.Lease != 0:
		if _, p := a.findLease(op.Lease); p != nil {
			return 0, p
		}
		return op.Lease, a.leases.roomForKey(op.Lease, key)
	}
	return 0, nil
}

// roomForKey refuses to attach a key to a full lease. id may be 0.
func (room *leaseRoom) roomForKey(id uint64, key string) *trivetpb.Problem {
	l, ok := room.byID.Get(id)
	if !ok || l.run.keys.Len() < MaxLeaseKeys || l.run.keys.Has(key) {
		return nil
	}
	p := trivetpb.Problemf(trivetpb.Code_TOO_LARGE, "lease %d has %d keys, and may have no more", id, l.run.keys.Len())
	p.Limit = MaxLeaseKeys
	return p
}

// grantTTL creates the lease that implements a TTL that only pauses. The lease also ends when its last key is
// detached, or when the command is undone.
func (a *applier) grantTTL(ttlMS uint64, delay bool) uint64 {
	return a.grantPerKeyLease(lease{ttlMS: ttlMS, delay: delay})
}

func (a *applier) grantPerKeyLease(l lease) uint64 {
	a.meter(deadlineWork + indexWork*cast.Bit(l.real()))
	l.own, l.urgent = true, l.urgent && a.Settings.Level >= levels.Meter
	id := a.grant(l)
	a.leases.granted = append(a.leases.granted, id)
	return id
}

// overLeases refuses a command whose puts with a ttl leave too many leases. That is known only at
// the end of the command, because writing a key again may end its old lease. So keys with a ttl can
// be renewed even when the limit is reached. From levels.Data on, the quota limits them instead.
func (a *applier) overLeases() *trivetpb.Problem {
	if len(a.leases.granted) == 0 || a.Settings.Level < levels.Shares || a.Settings.Level >= levels.Data {
		return nil
	}
	if n := a.leasesSharingLimit(false); n <= ledger.MaxLeases || n-a.leases.endingOrphans() <= ledger.MaxLeases {
		return nil
	}
	return tooManyLeases(ledger.MaxLeases)
}

// leaseOf returns the lease of a key whose newest version is v.
func leaseOf(v *keyindex.Version) uint64 {
	if v.Live() {
		return v.Lease()
	}
	return 0
}

// moveLease moves a key from one lease to another. 0 means no lease.
func (a *applier) moveLease(key string, from, to uint64) {
	if from == to {
		return
	}
	fromReal := false
	if from != 0 {
		l, _ := a.leases.byID.Get(from) // it exists, because the key is attached to it
		fromReal = l.real()
		l.run.keys.Remove(key)
		if l.expires() {
			a.leases.datedKeys.Delete(key)
		}
		if l.own {
			a.leases.orphans = append(a.leases.orphans, from)
		}
	}
	var l lease
	if to != 0 {
		l, _ = a.leases.byID.Get(to) // the caller has checked that it exists
		l.run.keys.Add(key)
		if l.expires() {
			a.leases.datedKeys.Insert(key, datetree.Date{Deadline: l.deadlineMS, Lease: to})
			if l.deadlineMS <= a.unixMS {
				a.leases.writtenOverdue = append(a.leases.writtenOverdue, key)
			}
		}
	}
	if fromReal || l.real() {
		a.moveRealKey(key, fromReal, to, &l)
		if l.real() && l.realMS <= a.unixMS {
			a.leases.writtenOverdue = append(a.leases.writtenOverdue, key)
		}
	}
}

// endOrphans drops the per-key leases that the command has left without keys. It must run at the end of the
// command, because until then a later txn operation or an undo may reattach a key.
func (a *applier) endOrphans() {
	for _, id := range a.leases.orphans {
		if l, ok := a.leases.byID.Get(id); ok && l.run.keys.Len() == 0 {
			a.meter(deadlineWork)
			a.dropLease(id, l)
		}
	}
	a.leases.orphans = a.leases.orphans[:0]
}

// orphanGranted makes endOrphans also drop the leases that the command has created, but attached no key to.
func (room *leaseRoom) orphanGranted() { room.orphans = append(room.orphans, room.granted...) }

// ungrant removes the leases that an undone command created, and forgets its renewals. undo must already have
// detached their keys.
func (a *applier) ungrant() {
	for _, id := range a.leases.granted {
		l, _ := a.leases.byID.Get(id)
		a.dropLease(id, l)
	}
	a.leases.granted, a.leases.orphans, a.leases.renewals = a.leases.granted[:0], a.leases.orphans[:0], a.leases.renewals[:0]
}

// endingOrphans returns the number of leases that endOrphans would end now.
func (room *leaseRoom) endingOrphans() (n int) {
	ending := slices.Clone(room.orphans)
	slices.Sort(ending)
	for _, id := range slices.Compact(ending) {
		if l, ok := room.byID.Get(id); ok && l.run.keys.Len() == 0 {
			n++
		}
	}
	return n
}
