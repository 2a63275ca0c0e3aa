package store

import (
	"cmp"
	"slices"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/datetree"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

// A dated lease ends at a Unix time instead of after a TTL. It implements expires_at and run_at. The time comes
// with each entry (Entry.UnixMs) and is not kept, so a wrong one has no lasting effect beyond what it expired.
//
// No command sees an overdue key. Every entry begins by expiring a bounded number of overdue leases, which is
// normally all of them. During a backlog, a command first expires the keys that it names, or is deferred if it
// names too many. Reads do the same through Overdue. Either way a key is deleted at a revision, not hidden, so
// counts, indexes and watches agree. A key that is overdue when it is written expires at the end of its entry,
// because a concurrent read may already have called Overdue.
//
// The constants are part of the state machine and must never change.
const (
	// MaxUnixMS is the end of the year 9999, the last that RFC 3339 can express.
	MaxUnixMS = 253_402_300_799_999

	// datedShare is the work that an entry spends on overdue leases before its commands.
	datedShare = EntryWork / 8
	// namedChanges limits the expiry that is done on behalf of deferred commands. Once an entry has made more
	// than this many changes, a command that names too many overdue keys is deferred without expiring any.
	namedChanges = 1024
	// datedPerRange limits the overdue keys that are collected from all ranges of a command or read.
	datedPerRange = 256
	// Below levels.Meter, datedPerEntry limits the keys that an entry expires before its commands, and datedWork their work.
	datedPerEntry = 512
	datedWork     = EntryWork / 2
)

// grantUntil is like grantTTL, but the lease ends at a Unix time.
func (a *applier) grantUntil(unixMS uint64, delay bool) uint64 {
	return a.grantPerKeyLease(lease{deadlineMS: unixMS, dated: true, delay: delay})
}

// expires reports whether the lease implements an expires_at, so that its keys are in leaseRoom.datedKeys. The keys
// of a run_at are not, because no command has to wait for an overdue delay to end.
func (l *lease) expires() bool { return l.dated && !l.delay }

func (st *state) heapOf(l *lease) *ledger.DeadlineHeap {
	if l.dated {
		return &st.leases.dates
	}
	return &st.Dues[l.run.due.Class]
}

// loadDatedKeys derives datedKeys for a state that was read from a snapshot.
func (room *leaseRoom) loadDatedKeys() {
	for _, d := range room.dates.Of {
		if l, _ := room.byID.Get(d.ID); l.expires() {
			for _, key := range l.run.keys.All() {
				room.datedKeys.Insert(key, datetree.Date{Deadline: d.DeadlineMS, Lease: d.ID})
			}
		}
	}
}

// nextDate returns the earliest deadline of a dated lease, or never if there is none. Such deadlines do not
// move, so the top of the heap needs no correction.
func (room *leaseRoom) nextDate() uint64 {
	if len(room.dates.Of) == 0 {
		return ledger.Never
	}
	return room.dates.Of[0].DeadlineMS
}

// NextDate returns the Unix time in milliseconds of the earliest expires_at, run_at or real-time deadline of a
// TTL, or false if there is none. Any entry with that time or a later one processes the deadline. It does not lock.
func (s *Store) NextDate() (unixMS uint64, ok bool) {
	next := min(s.nextDate.Load(), s.nextReal.Load())
	return next, next != ledger.Never
}

// mayBeDue reports whether a deadline has passed, or might have because the time is unknown.
func mayBeDue(deadlineMS, unixMS uint64) bool {
	return deadlineMS != ledger.Never && (unixMS == 0 || deadlineMS <= unixMS)
}

// expireDated ends the earliest overdue leases.
func (a *applier) expireDated() {
	if a.Settings.Level < levels.Meter {
		a.expireDatedFixed()
	} else {
		a.expireDatedUntil(datedShare)
	}
}

func (a *applier) expireDatedUntil(work uint64) {
	for a.budget.work < work && a.hasOverdue() {
		if a.leases.nextDate() <= a.leases.nextReal() {
			a.expireLease(a.leases.dates.Of[0].ID)
		} else {
			a.expireLease(a.leases.real.keys.First().Lease)
		}
	}
}

// hasOverdue reports whether a deadline in Unix time is known to have passed.
func (a *applier) hasOverdue() bool {
	return a.leases.nextDate() <= a.unixMS || a.unixMS != 0 && a.leases.nextReal() <= a.wallTime().horizon()
}

// mayBeOverdue reports whether a deadline in Unix time has passed, or might have because the time is unknown.
func (room *leaseRoom) mayBeOverdue(now WallTime) bool {
	return mayBeDue(room.nextDate(), now.MajorityMS) || room.nextReal() <= now.horizon()
}

// overdueLease returns the lease of a key that is overdue, or might be because the time is unknown. It returns 0
// for any other key.
func (room *leaseRoom) overdueLease(key string, now WallTime) uint64 {
	if d, ok := room.datedKeys.Get(key); ok && mayBeDue(d.Deadline, now.MajorityMS) {
		return d.Lease
	}
	if room.nextReal() > now.horizon() {
		return 0
	}
	if d, ok := room.real.keys.Get(key); ok && d.Deadline <= now.horizon() {
		return d.Lease
	}
	return 0
}

// expireOverdueKeysOf expires the overdue keys that op could see, and reports whether none is left.
func (a *applier) expireOverdueKeysOf(op *trivetpb.Op) bool {
	if op == nil || !a.leases.mayBeOverdue(a.wallTime()) {
		return true
	}
	keys, all := a.leases.overdue(a.wallTime(), op)
	if a.unixMS == 0 {
		return len(keys) == 0
	}
	// This command will be deferred in any case. Expire some of its keys, so that its retry makes progress,
	// unless the entry is already large.
	if !all && a.keys.changeCount()-a.first > namedChanges {
		return false
	}
	a.expireKeys(keys)
	return all || !a.hasOverdue()
}

// expireKeys expires those of the keys that are overdue.
func (a *applier) expireKeys(keys []string) {
	for _, key := range keys {
		if id := a.leases.overdueLease(key, a.wallTime()); id != 0 && a.unixMS != 0 {
			a.expireLease(id)
		}
	}
}

// expireWrittenOverdue ends an entry. It expires the keys that were overdue when the entry wrote them.
func (a *applier) expireWrittenOverdue() { a.expireKeys(a.leases.writtenOverdue) }

// conflictsWithOverdue defers a command that took a unique value of an overdue key. That key expires once
// the command is undone.
func (a *applier) conflictsWithOverdue() *trivetpb.Problem {
	if a.indexes.changeCount() == 0 || !a.leases.mayBeOverdue(a.wallTime()) {
		return nil
	}
	for holder := range a.indexes.duplicates {
		if a.leases.overdueLease(holder.Key(), a.wallTime()) != 0 && holder.Newest().Mod <= a.revision {
			a.leases.conflicting = append(a.leases.conflicting, holder.Key())
		}
	}
	if len(a.leases.conflicting) == 0 {
		return nil
	}
	return trivetpb.NewDeferral()
}

// expireConflicting expires the keys that conflictsWithOverdue has found, and reports whether there were any.
func (a *applier) expireConflicting() bool {
	if len(a.leases.conflicting) == 0 {
		return false
	}
	a.expireKeys(a.leases.conflicting)
	a.leases.conflicting = nil
	return true
}

// overdue returns the overdue keys that op names. all is false if the ranges of op have more than datedPerRange
// of them. While the time is unknown, a put may overwrite the key of a real-time TTL that might be overdue.
func (room *leaseRoom) overdue(now WallTime, op *trivetpb.Op) (keys []string, all bool) {
	ranged := 0
	collect := func(dates *datetree.Tree, horizon uint64, skipOverwrites bool) bool {
		return dates.Earliest() > horizon || yieldNamed(op, skipOverwrites, func(key []byte, r *trivetpb.KeyRange) bool {
			if r == nil {
				if d, ok := dates.Get(cast.String(key)); ok && d.Deadline <= horizon {
					keys = append(keys, string(key))
				}
				return true
			}
			for key := range dates.Due(cast.String(r.Start), cast.String(r.End), horizon) {
				if ranged++; ranged > datedPerRange {
					return false
				}
				keys = append(keys, key)
			}
			return true
		})
	}
	all = collect(&room.datedKeys, cmp.Or(now.MajorityMS, MaxUnixMS), false) && collect(&room.real.keys, now.horizon(), now.MajorityMS == 0)
	return keys, all
}

// MayBeOverdue reports whether anything may be overdue at a time, which may be unknown. It does not lock.
func (s *Store) MayBeOverdue(now WallTime) bool {
	return mayBeDue(s.nextDate.Load(), now.MajorityMS) || s.nextReal.Load() <= now.horizon()
}

// Overdue returns keys that op names and that are overdue at a time: at least one if there are any,
// but not always all. A command that names them deletes them.
func (s *Store) Overdue(now WallTime, op *trivetpb.Op) []string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if !s.state.leases.mayBeOverdue(now) {
		return nil
	}
	keys, _ := s.state.leases.overdue(now, op)
	return keys
}

// yieldNamed yields each key or range that op compares, reads or writes, in both branches of transactions. It
// yields nothing for queue operations, nor, with skipOverwrites, for puts that do not depend on their key's state.
func yieldNamed(op *trivetpb.Op, skipOverwrites bool, yield func([]byte, *trivetpb.KeyRange) bool) bool {
	switch op := op.GetOp().(type) {
	case *trivetpb.Op_Put:
		return skipOverwrites && overwrites(op.Put) || yield(op.Put.GetKey(), nil)
	case *trivetpb.Op_Delete:
		return yield(op.Delete.GetKey(), op.Delete.GetRange())
	case *trivetpb.Op_Get:
		return yield(op.Get.GetKey(), nil)
	case *trivetpb.Op_Range:
		return yield(nil, op.Range.GetRange())
	case *trivetpb.Op_Add:
		return yield(op.Add.GetKey(), nil)
	case *trivetpb.Op_Touch:
		return yield(op.Touch.GetKey(), nil)
	case *trivetpb.Op_Patch:
		return yield(op.Patch.GetKey(), nil)
	case *trivetpb.Op_Txn:
		stops := func(inner *trivetpb.Op) bool { return !yieldNamed(inner, skipOverwrites, yield) }
		return !slices.ContainsFunc(op.Txn.GetIf(), func(c *trivetpb.Compare) bool {
			next := c.GetUnchanged().GetNextKeys()
			return !yield(c.GetKey(), c.GetRange()) || next != nil && !yield(nil, next)
		}) &&
			!slices.ContainsFunc(op.Txn.GetThen(), stops) && !slices.ContainsFunc(op.Txn.GetElse(), stops)
	}
	return true
}

// snapshotDates has the deadline of each dated key and job in a snapshot.
type snapshotDates struct{ keys, jobs []uint64 }

// dates returns the deadlines of the snapshot's dated keys and jobs, or nil if there are none. The snapshot
// must have been verified.
func (in *snapshotReader) dates() *snapshotDates {
	var dates *snapshotDates
	for _, ttl := range in.ttls.all {
		if ttl.unixMS == 0 {
			continue
		}
		if dates == nil {
			dates = new(snapshotDates)
		}
		list := &dates.keys
		if ttl.delay {
			list = &dates.jobs
		}
		for range ttl.keys {
			*list = append(*list, ttl.unixMS)
		}
	}
	return dates
}

// Overdue returns how many keys are past their expires_at or their TTL's real-time deadline at a Unix time, and
// how many jobs are past their run_at.
func (info *SnapshotInfo) Overdue(unixMS uint64) (keys, jobs uint64) {
	if info.dates == nil {
		return 0, 0
	}
	count := func(deadlines []uint64) (n uint64) {
		for _, deadline := range deadlines {
			n += cast.Bit(deadline <= unixMS)
		}
		return n
	}
	return count(info.dates.keys), count(info.dates.jobs)
}

// datedIn returns what in the operation needs levels.Dated; "" if nothing does.
func datedIn(op *trivetpb.Op) string {
	switch {
	case op.GetPut().GetExpiresAtMs() != 0:
		return "expires_at"
	case op.GetEnqueue().GetRunAtMs() != 0:
		return "run_at"
	case op.GetTouch().GetTtlMs() != 0:
		return "a touch with a ttl"
	}
	return inBranches(op, datedIn)
}

// checkDate validates an optional Unix time. combined is set if the request also has one of the options in
// others, which exclude a Unix time.
func checkDate(name string, unixMS uint64, combined bool, others string) *trivetpb.Problem {
	switch {
	case unixMS > MaxUnixMS:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "%s is after the year 9999", name)
	case unixMS != 0 && combined:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "%s cannot be used with %s", name, others)
	}
	return nil
}

func (a *applier) expireDatedFixed() {
	for keys := 0; keys < datedPerEntry && a.budget.work < datedWork && a.leases.nextDate() <= a.unixMS; {
		keys += max(1, a.expireLease(a.leases.dates.Of[0].ID))
	}
}
