package store

import (
	"cmp"
	"slices"

	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/datetree"
	"trivet/store/internal/ledger"
	"trivet/store/internal/pools"
)

// A real-time TTL has a deadline in Unix time (lease.realMS) in addition to its deadline on the replicated clock,
// and ends at the first of them. Its keys become overdue as those of a dated lease do (leases_dated.go).
//
// The deadline counts from WallTime.LatestMS and is compared with WallTime.MajorityMS, so a minority of wrong
// clocks can only delay it. The deadline on the replicated clock limits that delay.
//
// A TTL that starts while the time is unknown gets a provisional deadline, from the latest clock of which the
// leader has any reading. Later entries settle it, a bounded number in each.

// WallTime is what a leader knows of the voters' wall clocks, in Unix milliseconds.
type WallTime struct {
	// MajorityMS is a time that a majority of the clocks has reached, or 0 if the time is unknown.
	MajorityMS uint64
	// LatestMS is the latest time that a correct clock could show. While the time is unknown, it is a cautious
	// estimate, or 0 if there is none.
	LatestMS uint64
}

// noRealDeadline is the provisional deadline of a TTL that started without an estimate of the time.
const noRealDeadline = MaxUnixMS

// horizon returns the latest real-time deadline that has passed or, while the time is unknown, may have.
func (t WallTime) horizon() uint64 {
	return min(cmp.Or(t.MajorityMS, t.LatestMS, ledger.Never), noRealDeadline-1)
}

func (t WallTime) known() bool { return t.MajorityMS != 0 && t.LatestMS != 0 }

func (a *applier) wallTime() WallTime { return WallTime{a.unixMS, a.latestMS} }

// realTTLs is derived from the leases and their keys.
type realTTLs struct {
	// keys has the deadline of each key of a real-time TTL. It also gives the order of expiry, so these
	// deadlines need no heap.
	keys datetree.Tree
	// provisional has the IDs of the leases whose deadline is provisional.
	provisional btrees.Map[uint64, struct{}]
}

func (l *lease) real() bool { return l.realMS != 0 }

// mayRunInRealTime excludes the keys of queues and pools, whose TTLs are delays, timeouts, retentions and
// follower entries.
func mayRunInRealTime(key string) bool { return mayBeEvictable(key) }

// grantKeyTTL creates the lease of a TTL that a client gives to a key. It runs in real time if the command asks
// for that.
func (a *applier) grantKeyTTL(key string, l lease) uint64 {
	if a.realTime && !l.delay && mayRunInRealTime(key) {
		a.startRealTime(&l, 0)
	}
	return a.grantPerKeyLease(l)
}

// startRealTime sets the real-time deadline of a TTL that starts now. It is at most limitMS, unless that is 0.
func (a *applier) startRealTime(l *lease, limitMS uint64) {
	l.realMS, l.provisional = cmp.Or(limitMS, noRealDeadline), !a.wallTime().known()
	if a.latestMS != 0 {
		l.realMS = min(l.realMS, a.latestMS+l.ttlMS)
	}
}

// restart renews a lease for ttlMS, on both clocks if it has two deadlines. It leaves an overdue lease alone.
func (a *applier) restart(id uint64, l lease, ttlMS uint64) {
	if !l.real() {
		a.renewFor(id, l, ttlMS)
	} else if l.realMS > a.unixMS {
		next := l
		next.ttlMS, next.deadlineMS = ttlMS, ledger.After(a.ClockMS, ttlMS)
		a.startRealTime(&next, 0)
		a.replaceRealTTL(id, l, next)
	}
}

// restartWork returns the work of restart, beyond that of any command.
func (l *lease) restartWork() uint64 {
	return uint64(l.run.keys.Len()) * indexWork * cast.Bit(l.real())
}

// replaceRealTTL changes the deadlines of a real-time TTL. Its keys stay where they are in the tree.
func (st *state) replaceRealTTL(id uint64, old, l lease) {
	st.replaceLease(id, old, l)
	if old.provisional && !l.provisional {
		btrees.Of(&st.leases.real.provisional).Delete(id)
	} else if l.provisional {
		btrees.Of(&st.leases.real.provisional).Set(id, struct{}{})
	}
	if l.realMS != old.realMS {
		l.run.keys.Ascend("", func(key string) bool {
			st.leases.real.keys.Update(key, datetree.Date{Deadline: l.realMS, Lease: id})
			return true
		})
	}
}

// moveRealKey moves a key between leases, of which at least one is a real-time TTL. id is that of to.
func (st *state) moveRealKey(key string, fromReal bool, id uint64, to *lease) {
	switch date := (datetree.Date{Deadline: to.realMS, Lease: id}); {
	case !to.real():
		st.leases.real.keys.Delete(key)
		st.totals.realKeys--
	case fromReal:
		st.leases.real.keys.Update(key, date)
	default:
		st.leases.real.keys.Insert(key, date)
		st.totals.realKeys++
	}
}

func (room *leaseRoom) hasProvisional() bool { return btrees.Of(&room.real.provisional).Len() > 0 }

// HasProvisional reports whether any TTL still needs an entry with a known WallTime, because it started
// without one. It does not lock.
func (s *Store) HasProvisional() bool { return s.provisional.Load() }

// settleUntil settles provisional deadlines until the command's work reaches until. The replicated clock never
// runs fast, so at least as much of a TTL remains on it as in real time.
func (a *applier) settleUntil(until uint64) {
	for a.wallTime().known() && a.leases.hasProvisional() && a.budget.work < until {
		id, _, _ := btrees.Of(&a.leases.real.provisional).Min()
		old, _ := a.leases.byID.Get(id)
		a.meter(deadlineWork + old.restartWork())
		l := old
		l.realMS, l.provisional = min(l.realMS, a.realDeadline(l)), false
		a.replaceRealTTL(id, old, l)
	}
}

// MaxExtended is the most leases that one Expire command extends.
const MaxExtended = 400

// extend moves the real-time deadlines of TTLs to the time that they have left on the replicated clock, unless they
// are later already. The IDs are those of leases or API tokens. It skips those that have ended.
func (a *applier) extend(ids []uint64) {
	for _, id := range ids[:min(len(ids), MaxExtended)] {
		if old, _ := a.leases.byID.Get(id); old.real() {
			a.meter(deadlineWork + old.restartWork())
			l := old
			l.realMS = max(l.realMS, a.realDeadline(l))
			a.replaceRealTTL(id, old, l)
		} else if a.apiTokens.Extend(&a.Origin, id, a.latestMS) {
			a.meter(deadlineWork)
		}
	}
}

// realDeadline returns the latest Unix time at which a lease can be due on the replicated clock, if that keeps running.
func (a *applier) realDeadline(l lease) uint64 {
	return a.latestMS + a.Remaining(l.deadlineMS) + 1 // +1 for the clock's rounding
}

// TTLsSince returns the leases and API tokens whose real-time TTLs count from unixMS or later. It visits all of them.
func (v *View) TTLsSince(unixMS uint64) (ids []uint64) {
	btrees.Of(v.rest.leases).Scan(func(id uint64, l lease) bool {
		if l.real() && l.realMS >= unixMS+l.ttlMS {
			ids = append(ids, id)
		}
		return true
	})
	return append(ids, v.rest.apiTokens.StartedSince(unixMS)...)
}

// nextReal returns the earliest real-time deadline of a TTL, or never if there is none.
func (room *leaseRoom) nextReal() uint64 { return room.real.keys.Earliest() }

// readyToRenew expires the real-time TTL that a keep-alive names if it is overdue. It returns false if that
// cannot be decided, because the time is unknown.
func (a *applier) readyToRenew(c *trivetpb.LeaseKeepAlive) bool {
	horizon := a.wallTime().horizon()
	if c == nil || a.leases.nextReal() > horizon {
		return true
	}
	if l, _ := a.leases.byID.Get(c.Lease); !l.real() || l.realMS > horizon {
		return true
	}
	if a.unixMS != 0 {
		a.expireLease(c.Lease)
		a.commitExpiries()
	}
	return a.unixMS != 0
}

// overwrites reports whether a put succeeds, and stores the same value and lease, whether or not its key exists.
func overwrites(put *trivetpb.PutOp) bool {
	return put.GetPrecondition().GetKind() == trivetpb.Precondition_NONE && !put.GetPrev() && !put.GetKeepValue() && !put.GetKeepLease()
}

// StartsTTL reports whether an operation may give a key a TTL that can run in real time, or has ttl_pauses.
func StartsTTL(op *trivetpb.Op) bool {
	starts := func(key []byte, ttlMS uint64) bool { return ttlMS != 0 && mayRunInRealTime(cast.String(key)) }
	switch op := op.GetOp().(type) {
	case *trivetpb.Op_Put:
		return starts(op.Put.GetKey(), op.Put.GetTtlMs()) || op.Put.GetTtlPauses()
	case *trivetpb.Op_Add:
		return starts(op.Add.GetKey(), op.Add.GetTtlMs())
	case *trivetpb.Op_Touch:
		return starts(op.Touch.GetKey(), op.Touch.GetTtlMs())
	case *trivetpb.Op_Txn:
		return slices.ContainsFunc(op.Txn.GetThen(), StartsTTL) || slices.ContainsFunc(op.Txn.GetElse(), StartsTTL)
	}
	return false
}

// realTimeIn returns what in the operation needs levels.RealTime; "" if nothing does. It ignores ttl_pauses, because
// every TTL pauses below that level.
func realTimeIn(op *trivetpb.Op) string {
	if put := op.GetPut(); put != nil {
		if put.TtlMs != 0 && put.ExpiresAtMs != 0 {
			return "a ttl together with expires_at"
		}
		return ""
	}
	return inBranches(op, realTimeIn)
}

func checkRealTime(op *trivetpb.PutOp) *trivetpb.Problem {
	switch {
	case op.TtlPauses && (op.TtlMs == 0 || op.ExpiresAtMs != 0):
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "ttl_pauses needs a ttl, and cannot be used with expires_at")
	case op.TtlMs != 0 && op.ExpiresAtMs != 0 && !mayRunInRealTime(cast.String(op.Key)):
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "keys under %s and %s can have a ttl or expires_at, but not both", queuePrefix, pools.Prefix)
	}
	return nil
}
