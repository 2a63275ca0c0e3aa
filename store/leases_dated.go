package store

import (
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
// key's or a token's TTL, or false if there is none. Any entry with that time or a later one processes the deadline.
// It does not lock.
func (s *Store) NextDate() (unixMS uint64, ok bool) {
	next := min(s.nextDate.Load(), s.nextReal.Load(), s.nextTokenEnd.Load())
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
	a.commitExpiries()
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
