package store

import (
	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// Work is the one measure of the time that an entry takes to apply. A unit is one visited key, about 50 ns,
// which is also about as long as replaying one byte of small puts. It is charged where keys are written,
// erased, scanned, parsed and indexed, so a new kind of command is bounded without any code of its own.
//
// From levels.Work, commands run until their entry has done EntryWork. A later command that needs more than
// lightWork is undone and deferred, and the member that proposed it puts it in another entry. From levels.Meter,
// once the lighter commands have done another EntryWork, every further command is deferred, unless
// neverDeferred exempts it. So an entry takes little longer than its largest command, and work alone never
// fails a request.
//
// The constants are part of the state machine and must never change.
const (
	// EntryWork is the work after which an entry defers expensive commands.
	EntryWork = 1 << 19
	lightWork = 1 << 10

	// keyWork is for each written or erased key, and indexWork for each changed index entry. Below
	// levels.Meter, keyWork is charged only for deleted ranges and revoked leases.
	keyWork   = 16
	indexWork = 48
	// deadlineWork is for starting or ending a lease, or anything else with a deadline.
	deadlineWork = 96
	// hashedPerWork is the number of bytes that one unit of work hashes.
	hashedPerWork = 512
)

// documentWork returns the work of parsing a document and of looking up fields in it. It assumes the
// worst case, an object with many small members.
func documentWork(bytes, parses, lookups int) uint64 {
	return uint64(bytes) * uint64(8*parses+lookups) / 16
}

// charge adds to the command's work without checking the limit. A command that exceeds the limit is deferred at
// the next check, such as in walk or afford.
func (b *budget) charge(work uint64) {
	if b != nil {
		b.work += work
	}
}

// meter is like charge, for work that counts only from levels.Meter on.
func (a *applier) meter(work uint64) {
	if a.Settings.Level >= levels.Meter {
		a.budget.work += work
	}
}

// afford returns a problem if the command must stop rather than do the given additional work.
func (b *budget) afford(work uint64) *trivetpb.Problem {
	switch {
	case !b.metered:
		b.charge(work) // below levels.Meter, the work is not charged elsewhere
	case b.light && b.work+work > lightWork:
		return trivetpb.NewDeferral()
	}
	return b.checkExhausted()
}

// done returns the command's work. Below levels.Meter, a deferred command counts as 0, because its work may have
// been charged in advance and not performed.
func (b *budget) done() uint64 {
	if b.deferred && !b.metered {
		return 0
	}
	return b.work
}

// workSoFar returns the work of the entry.
func (a *applier) workSoFar() uint64 { return a.work + a.budget.done() }

// hasRoomFor reports whether the entry's work so far allows command c to start.
func (a *applier) hasRoomFor(c *trivetpb.Command) bool {
	work := a.workSoFar()
	if work < EntryWork || a.Settings.Level < levels.Meter {
		return true
	}
	if a.spentAt == 0 {
		a.spentAt = work
	}
	return work-a.spentAt < EntryWork || a.neverDeferred(c)
}

// neverDeferred reports whether a command may start however much work its entry has done: a cheap renewal, the
// opening or closing of a session, a Marker or an Expire.
func (a *applier) neverDeferred(c *trivetpb.Command) bool {
	switch c.Command.(type) {
	case *trivetpb.Command_LeaseKeepAlive:
		l, _ := a.leases.get(c.GetLeaseKeepAlive().GetLease())
		return l.renewsCheaply()
	case *trivetpb.Command_LockKeepAlive, *trivetpb.Command_SessionKeepAlive,
		*trivetpb.Command_SessionOpen, *trivetpb.Command_SessionClose, *trivetpb.Command_Marker, *trivetpb.Command_Expire:
		return true
	}
	return c.GetOp().GetJob().GetAction() == trivetpb.JobOp_EXTEND
}

// Work returns the work of the last entry. One unit takes about as long as replaying one byte of a log of small
// puts. It must not be called concurrently with Apply or Advance.
func (s *Store) Work() uint64 { return s.work }

// WorkStats describes the entries that this Store has applied. It is not part of the state.
type WorkStats struct {
	// Work is the total work of all entries, and MaxEntryWork the largest work of a single entry.
	Work, MaxEntryWork uint64
	// Evictions counts the evicted keys, and ReportedReads the keys in reports of reads.
	Evictions, ReportedReads uint64
}

// WorkStats returns the work so far. It briefly takes the read lock.
func (s *Store) WorkStats() WorkStats {
	s.mu.rLockNow()
	defer s.mu.RUnlock()
	return s.workStats
}
