package store

import "cmp"

// Limits on the work of one Expire command, so that it delays other writes only briefly. A lease is
// always deleted completely. They are part of the state machine and must never change.
const (
	MaxExpired     = 256
	MaxExpiredKeys = 4096
)

// expire ends everything that is due by the replicated clock, the earliest first, and continues the
// build of an index. Otherwise it changes nothing. So it does no harm if a leader proposes it twice, or loses leadership
// meanwhile.
//
// Each lease with keys ends at a revision of its own. So a watcher sees the keys of one lease
// deleted together, whatever else was due.
func (a *applier) expire(buildKeys uint32) {
	a.expires = true
	if q := a.quotas.counting(); q != nil {
		a.countStep(q)
	}
	if x := a.building(); x != nil {
		a.buildStep(x, int(min(cmp.Or(buildKeys, buildStepKeys), buildStepKeys)))
	}
	due := a.clockMS
	deleted := 0
	for ended := range MaxExpired {
		deadlineMS, kind, id := a.earliest()
		if deadlineMS > due || deadlineMS == never {
			return
		}
		switch kind {
		case dueLease:
			l, _ := a.leases.get(id)
			keys := l.run.keys.Len()
			if deleted += keys; ended > 0 && deleted > MaxExpiredKeys {
				return
			}
			a.expireLease(id)
		case dueWaiter:
			w, _ := a.waiters.get(id)
			a.leaveQueue(id, w)
		case dueSession:
			s, _ := a.sessions.get(id)
			a.closeSession(s)
		case dueKeyed:
			_, k, _ := a.keyed.m.Min()
			a.forgetKeyed(k)
		case dueUpload:
			a.upload = nil
		case dueAPIToken:
			t, _ := a.apiTokens.get(id)
			a.removeAPIToken(t)
		case duePool:
			// Counted like the keys that they are. All of a pool's partitions that are due are
			// taken together.
			if deleted += a.poolDue(id); deleted > MaxExpiredKeys {
				return
			}
		}
	}
}

// expireLease ends a lease at a revision of its own, and returns the number of its keys.
func (a *applier) expireLease(id uint64) int {
	l, _ := a.leases.get(id)
	a.expiring = true
	keys := a.endLease(id, l)
	a.expiring = false
	a.commitChanges()
	return int(keys)
}
