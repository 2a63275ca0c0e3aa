package store

import "trivet/store/internal/levels"

// maxSharedExpiryBytes is the size of the expired items at which their revision ends, which keeps the frame of a watch
// small. It is part of the state machine and must never change.
const maxSharedExpiryBytes = 1 << 20

// expireLease ends a lease, and returns the number of its keys. commitExpiries must follow the last call.
//
// A watcher sees the keys of one lease deleted together. The lease gets a revision of its own, unless
// sharesRevision lets it join the expiries before and after it. If it implements an outdated retention of a dead
// letter, expireLease rewrites that key instead (replaceOutdatedRetention).
func (a *applier) expireLease(id uint64) int {
	a.meter(deadlineWork)
	l, _ := a.leases.byID.Get(id)
	shares := a.sharesRevision(l)
	if !shares {
		a.commitExpiries()
	}
	if a.replaceOutdatedRetention(l) {
		return 1
	}
	before := a.totals.bytes
	a.expiring = true
	keys := a.endLease(id, l)
	a.expiring = false
	if !shares {
		a.commitChanges()
		return int(keys)
	}
	a.unindexErased(a.eagerWork()) // now, because the caller decides by the work whether to continue
	if a.leases.expiredBytes += before - a.totals.bytes; a.leases.expiredBytes >= maxSharedExpiryBytes {
		a.commitExpiries()
	}
	return int(keys)
}

// sharesRevision reports whether a lease is the TTL or the date of one ordinary key, whose deletion changes no other.
// With a revision for each of those, a mass expiry would push all other changes out of the history.
func (a *applier) sharesRevision(l lease) bool {
	return a.Settings.Level >= levels.Backlog && l.own && l.run.keys.Len() == 1 && mayRunInRealTime(l.run.keys.KeyAt(0))
}

// commitExpiries commits the expiries that share a revision, if there are any.
func (a *applier) commitExpiries() {
	if a.leases.expiredBytes > 0 {
		a.leases.expiredBytes = 0
		a.commitChanges()
	}
}
