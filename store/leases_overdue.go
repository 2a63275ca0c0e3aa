package store

import (
	"cmp"
	"slices"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/datetree"
	"trivet/store/internal/levels"
)

// This file keeps commands and reads from seeing overdue keys, by the rules in leases_dated.go.

// expireOverdueKeysOf expires the overdue keys that op could see, and reports whether none is left.
func (a *applier) expireOverdueKeysOf(op *trivetpb.Op) bool {
	if op == nil || !a.leases.mayBeOverdue(a.wallTime()) {
		return true
	}
	keys, all, work := a.overdue(a.wallTime(), op)
	a.meter(work)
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
	a.commitExpiries()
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

// deferIfOverdue turns an exceeded quota into a deferral while overdue keys with its prefix count toward it. Some of
// them expire once the command is undone, so the retry need not wait for the rest of a backlog.
func (a *applier) deferIfOverdue(prefix string, exceeded *trivetpb.Problem) *trivetpb.Problem {
	if !a.expiryMayFreeSpace() {
		return exceeded
	}
	end := cast.String(PrefixRange(cast.Bytes(prefix)).End)
	for _, dates := range a.leases.dateTrees(a.wallTime()) {
		for key := range dates.Due(prefix, end, dates.horizon) {
			if len(a.leases.conflicting) >= datedPerRange { // conflictsWithOverdue may have listed more
				break
			}
			if a.keys.find(key).Newest().Mod <= a.revision { // the undo would remove the command's own keys
				a.leases.conflicting = append(a.leases.conflicting, key)
			}
		}
	}
	if len(a.leases.conflicting) == 0 {
		return exceeded
	}
	return trivetpb.NewDeferral()
}

// expiryMayFreeSpace reports whether a lack of space may be due to overdue keys, which nothing should fail for.
func (a *applier) expiryMayFreeSpace() bool {
	return a.Settings.Level >= levels.Backlog && a.leases.mayBeOverdue(a.wallTime())
}

// expireConflicting expires the keys for which the current command was deferred, and reports whether there were
// any.
func (a *applier) expireConflicting() bool {
	if len(a.leases.conflicting) == 0 {
		return false
	}
	a.expireKeys(a.leases.conflicting)
	a.leases.conflicting = nil
	return true
}

// dateTree is a tree of keys by their Unix time, and the latest time in it that has passed or may have.
type dateTree struct {
	*datetree.Tree
	horizon uint64
	// overwritable is set if a put may overwrite a key that only might be overdue, because the time is unknown.
	overwritable bool
}

func (room *leaseRoom) dateTrees(now WallTime) [2]dateTree {
	return [...]dateTree{{&room.datedKeys, cmp.Or(now.MajorityMS, MaxUnixMS), false}, {&room.real.keys, now.horizon(), now.MajorityMS == 0}}
}

// overdue returns the overdue keys on which op depends, and the work of finding them. all is false if its ranges have
// more than datedPerRange of them.
//
// A check names far more keys than it depends on: all documents of its index, or all keys after its page. If that makes
// too many, overdue looks at each key that decides the check instead.
func (st *state) overdue(now WallTime, op *trivetpb.Op) (keys []string, all bool, work uint64) {
	keys, all = st.leases.overdueNamed(now, op, false)
	if all || st.Settings.Level < levels.Backlog {
		return keys, all, 0
	}
	needed, all := st.leases.overdueNamed(now, op, true)
	r, limit := st.readingCommitted(&budget{maxWalked: 2 * maxCheckedMatches}), len(needed)+datedPerRange
	for c := range checksIn(op) {
		all = all && r.scanChecked(c, func(key string) (overdue, proceed bool) {
			if overdue = st.leases.overdueLease(key, now) != 0; overdue {
				needed = append(needed, key)
			}
			return overdue, len(needed) < limit
		})
	}
	if !all && len(needed) == 0 {
		needed = keys // the checks are too large to look at
	}
	return needed, all, r.budget.work
}

// overdueNamed returns the overdue keys that op names. all is false if the ranges of op have more than datedPerRange
// of them.
func (room *leaseRoom) overdueNamed(now WallTime, op *trivetpb.Op, skipChecked bool) (keys []string, all bool) {
	ranged := 0
	for _, dates := range room.dateTrees(now) {
		collect := func(key []byte, r *trivetpb.KeyRange) bool {
			if r == nil {
				if d, ok := dates.Get(cast.String(key)); ok && d.Deadline <= dates.horizon {
					keys = append(keys, string(key))
				}
				return true
			}
			for key := range dates.Due(cast.String(r.Start), cast.String(r.End), dates.horizon) {
				if ranged++; ranged > datedPerRange {
					return false
				}
				keys = append(keys, key)
			}
			return true
		}
		if dates.Earliest() <= dates.horizon && !yieldNamed(op, skipping{dates.overwritable, skipChecked}, collect) {
			return keys, false
		}
	}
	return keys, true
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
	keys, _, _ := s.state.overdue(now, op)
	return keys
}

// skipping selects what yieldNamed leaves out.
type skipping struct {
	// overwrites are the puts that do not depend on their key's state, and checked the ranges that scanChecked visits.
	overwrites, checked bool
}

// yieldNamed yields each key or range that op compares, reads or writes, in both branches of transactions. It
// yields nothing for queue operations.
func yieldNamed(op *trivetpb.Op, skip skipping, yield func([]byte, *trivetpb.KeyRange) bool) bool {
	switch op := op.GetOp().(type) {
	case *trivetpb.Op_Put:
		return skip.overwrites && overwrites(op.Put) || yield(op.Put.GetKey(), nil)
	case *trivetpb.Op_Delete:
		return yield(op.Delete.GetKey(), op.Delete.GetRange())
	case *trivetpb.Op_Get:
		return yield(op.Get.GetKey(), nil)
	case *trivetpb.Op_Require:
		return yield(op.Require.GetKey(), nil)
	case *trivetpb.Op_Range:
		return yield(nil, op.Range.GetRange())
	case *trivetpb.Op_Add:
		return yield(op.Add.GetKey(), nil)
	case *trivetpb.Op_Touch:
		return yield(op.Touch.GetKey(), nil)
	case *trivetpb.Op_Patch:
		return yield(op.Patch.GetKey(), nil)
	case *trivetpb.Op_Txn:
		stops := func(inner *trivetpb.Op) bool { return !yieldNamed(inner, skip, yield) }
		return !slices.ContainsFunc(op.Txn.GetIf(), func(c *trivetpb.Compare) bool {
			if skip.checked && c.GetUnchanged() != nil {
				return c.Unchanged.Entries == nil && !yield(nil, c.Range)
			}
			next := c.GetUnchanged().GetNextKeys()
			return !yield(c.GetKey(), c.GetRange()) || next != nil && !yield(nil, next)
		}) &&
			!slices.ContainsFunc(op.Txn.GetThen(), stops) && !slices.ContainsFunc(op.Txn.GetElse(), stops)
	}
	return true
}
