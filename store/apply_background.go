package store

import (
	"cmp"

	"trivet/internal/trivetpb"
	"trivet/store/internal/ledger"
	"trivet/store/internal/statehash"
)

// Background work is work that no request waits for: processing deadlines, building indexes, counting a prefix
// for its quota, removing stale index entries, evicting keys, and applying a queue's retention. The leader proposes Expire
// commands while there is any.
//
// Each command divides its work equally among the sources that have some, and a source that gets a turn
// completes at least one item. So no backlog starves another, and a duplicate Expire is harmless.
//
// The constants are part of the state machine and must never change.
const (
	// MaxBackgroundWork is the work of one Expire, unless it asks for less.
	MaxBackgroundWork = EntryWork / 2
)

// step runs one source of background work until the command's work reaches until.
type step func(until uint64)

// background executes an Expire from levels.Meter on.
func (a *applier) background(work uint32) {
	steps := a.steps()
	share := min(cmp.Or(uint64(work), MaxBackgroundWork), MaxBackgroundWork) / uint64(max(1, len(steps)+a.classesDue()))
	a.endDue(max(share, 1))
	// Items can be large, so the last steps may get no turn. Rotating the start keeps them from starving.
	first := int(a.turn() % uint64(max(1, len(steps))))
	for i := 0; i < len(steps) && a.budget.work < EntryWork; i++ {
		steps[(first+i)%len(steps)](a.budget.work + max(share, 1))
	}
}

// turn returns a number that all members agree on, and that varies between commands.
func (a *applier) turn() uint64 { return statehash.Scramble(a.ClockMS + a.revision) }

// steps returns the sources of background work other than deadlines on the replicated clock.
func (a *applier) steps() (steps []step) {
	if a.hasOverdue() {
		steps = append(steps, a.expireDatedUntil)
	}
	if a.leases.hasProvisional() && a.wallTime().known() {
		steps = append(steps, a.settleUntil)
	}
	if a.indexes.hasStale() {
		steps = append(steps, a.sweepStale)
	}
	if a.queues.hasSteps() {
		steps = append(steps, a.applyRetentionsUntil)
	}
	return a.appendBuildSteps(a.appendLimitSteps(steps))
}

// hasSteps reports whether there is background work other than processing deadlines.
func (st *state) hasSteps() bool {
	return st.indexes.hasStale() || st.queues.hasSteps() || st.indexes.building() != nil || st.hasLimitSteps()
}

func (a *applier) classesDue() (n int) {
	for class := range ledger.NumDeadlineClasses {
		if next := a.earliestAmong(func(c ledger.DeadlineClass) bool { return c == class }); next.IsDue(a.ClockMS) {
			n++
		}
	}
	return n
}

// endDue processes the deadlines that have passed, earliest first. It stops for a class once that class has
// used its share or, unless the class is urgent, once the command's work has reached EntryWork.
func (a *applier) endDue(share uint64) {
	var used [ledger.NumDeadlineClasses]uint64
	for {
		// Expiring a single lease can use up the entry's work.
		next := a.earliestAmong(func(class ledger.DeadlineClass) bool {
			return used[class] < share && (class.Urgent() || a.budget.work < EntryWork)
		})
		if !next.IsDue(a.ClockMS) {
			a.commitExpiries()
			return
		}
		before := a.budget.work
		a.end(next)
		used[next.Class] += a.budget.work - before
	}
}

// end processes one deadline. For a lease it returns the result of expireLease, for a pool the number of
// partitions freed, and otherwise 0.
func (a *applier) end(d ledger.Due) (keys int) {
	if d.Kind == ledger.DueLease {
		return a.expireLease(d.ID)
	}
	a.meter(deadlineWork)
	switch d.Kind {
	case ledger.DueWaiter:
		a.leaveQueue(d.ID)
	case ledger.DueSession:
		a.sessions.Expire(d.ID)
	case ledger.DueKeyed:
		a.sessions.ExpireKey()
	case ledger.DueUpload:
		a.snapshots.discardUpload()
	case ledger.DueAPIToken:
		_ = a.endAPIToken(d.ID, new(trivetpb.Result))
		a.commitChanges()
	case ledger.DuePool:
		return a.poolWriter().Due(d.ID)
	}
	return 0
}
