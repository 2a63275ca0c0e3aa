package store

import (
	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// Feature levels version the behavior of the state machine. During an upgrade, members run different
// releases, and all must apply every entry identically. So each change of behavior belongs to a new
// level: a command, a field, a different result, a snapshot record. It is neither proposed nor used
// until the state has that level. A Marker raises the level, at one log entry, once every member has
// reported that it supports it (raftnode/level.go). The level never decreases.
//
// A release that does not support a level stops at the entry that raises it, and rejects its
// snapshots, with an error that names both levels. A stopped member is safer than a diverged one.
//
// To change the behavior:
//
//   - Increase Level if it has been released, add a constant to package levels, and gate the change on it.
//   - Make LevelOf return it for the commands that need it.
//   - Add a case to formatOf, if snapshots have something new.
//   - Keep a golden file of each format, which must always be readable.
//   - Describe the level in docs/design/compatibility.md, which lists everything that each one adds.

// Level is the highest feature level that this version supports.
const Level = 14

// MinLevel is the highest feature level of the previous release. Peers must support it, and this version serves
// requests only from it on. Every leader raises the state to it with its term-start entry. Only the state machine
// knows the levels below it, because stored logs and archives have entries of those levels.
const MinLevel = 13

// formatOf returns the snapshot format of a level. It is also the newest format that a release limited to that
// level can read.
func formatOf(level uint64) uint32 {
	switch {
	case level == 0:
		return 2
	case level < levels.Pools:
		return 3 // 3 added the level
	case level < levels.Tokens:
		return 4 // 4 added pools
	case level < levels.Lineage:
		return 5 // 5 added API tokens
	case level < levels.Dated:
		return 6 // 6 added the lineage, indexes and delayed jobs
	case level < levels.Meter:
		return 7 // 7 added dated leases, prefix quotas, and options of indexes and access rules
	case level < levels.Eviction:
		return 8 // 8 added stale documents, urgent leases, and quotas that count index entries
	case level < levels.RealTime:
		return 9 // 9 added evictable keys
	case level < levels.RealTimeTokens:
		return 10 // 10 added the real-time deadlines of TTLs, the last reads of evictable keys, and child quotas
	}
	return 11 // 11 added the real-time deadlines of API tokens
}

// Level returns the state's feature level. It does not wait for an entry that is being applied.
func (s *Store) Level() uint64 { return s.stateLevel.Load() }

// KnownLevel returns the highest level that this Store supports.
func (s *Store) KnownLevel() uint64 { return s.level }

// LevelOf returns the level required to propose a valid command, which is at least MinLevel, and the name of the
// feature that requires it.
func LevelOf(c *trivetpb.Command) (level uint64, what string) {
	if what := stepsIn(c.GetOp()); what != "" {
		return levels.Steps, what
	}
	if what := conditionsIn(c.GetOp()); what != "" {
		return levels.Conditions, what
	}
	return MinLevel, "writes"
}

// level12In returns what in the operation needs level 12; "" if nothing does.
func level12In(op *trivetpb.Op) string {
	switch o := op.GetOp().(type) {
	case *trivetpb.Op_Put:
		if o.Put.GetEvictable() {
			return "evictable keys"
		}
	case *trivetpb.Op_Enqueue:
		if o.Enqueue.GetReplace() {
			return "the replacement of jobs"
		}
	case *trivetpb.Op_Job:
		if len(o.Job.GetUnique()) > 0 {
			return "the deletion of jobs by their unique key"
		}
	case *trivetpb.Op_Txn:
		for _, c := range o.Txn.GetIf() {
			if c.GetUnchanged() != nil {
				return "transactions that depend on a query or a listing"
			}
		}
		return inBranches(op, level12In)
	}
	return ""
}

// MaxRevisions returns an upper bound on how far an entry of any level advances the revision, provided that no
// expiry is overdue when it is applied.
func MaxRevisions(entry *trivetpb.Entry) uint64 {
	for _, command := range entry.Commands {
		if op := command.GetOp(); op == nil || datedIn(op) != "" || groupsIn(op) != "" || queueControlIn(op) != "" {
			return 1 << 62 // may advance the revision by any amount, as lease expiry or a restore can
		}
	}
	return uint64(len(entry.Commands)) + 1 // one extra revision may delete the remaining keys of jobs
}

// meteredIn returns what in the command needs levels.Meter; "" if nothing does.
func meteredIn(c *trivetpb.Command) string {
	if set := c.GetQuotaSet(); set != nil && set.Indexes != nil {
		return "prefix quotas that count index entries"
	}
	if c.GetIndexCreate().GetStrict() {
		return "strict indexes"
	}
	if c.GetExpire().GetWork() != 0 {
		return "limits on background work"
	}
	return ""
}

const revisionJumps = "revision jumps"

// jumps reports whether the command needs levels.Lineage.
func jumps(c *trivetpb.Command) bool {
	r := c.GetRestoreCommit()
	return c.GetAdvance() != nil || r.GetUnixMicros() != 0 || r.GetSource() != ""
}

func isIndexCommand(c *trivetpb.Command) bool {
	return c.GetIndexCreate() != nil || c.GetIndexDrop() != nil
}

// dataIn returns what in the operation needs levels.Data; "" if nothing does.
func dataIn(op *trivetpb.Op) string {
	switch op := op.GetOp().(type) {
	case *trivetpb.Op_Add:
		if add := op.Add; add != nil && (add.Min != nil || add.Max != nil || add.TtlMs != 0) {
			return "counters with bounds or a ttl"
		}
	case *trivetpb.Op_Touch:
		return "touch"
	case *trivetpb.Op_Patch:
		return "patches"
	case *trivetpb.Op_Enqueue, *trivetpb.Op_Job, *trivetpb.Op_Receive:
		return "queues"
	case *trivetpb.Op_Txn:
		for _, c := range op.Txn.GetIf() {
			if c.GetTarget() == trivetpb.Compare_FIELD || c.GetField() != "" {
				return "field comparisons"
			}
		}
	}
	return inBranches(op, dataIn)
}

// inBranches returns the first feature that find names in a transaction's operations; "" if there is none.
func inBranches(op *trivetpb.Op, find func(*trivetpb.Op) string) string {
	for _, ops := range [...][]*trivetpb.Op{op.GetTxn().GetThen(), op.GetTxn().GetElse()} {
		for _, inner := range ops {
			if what := find(inner); what != "" {
				return what
			}
		}
	}
	return ""
}

// etcdFeatureIn names a feature in the command that needs levels.Etcd, or returns "".
func etcdFeatureIn(c *trivetpb.Command) string {
	switch c := c.Command.(type) {
	case *trivetpb.Command_Compact:
		return "compaction on demand"
	case *trivetpb.Command_LeaseGrant:
		if c.LeaseGrant.Id != 0 {
			return "a chosen lease id"
		}
	case *trivetpb.Command_Op:
		return etcdFeatureInOp(c.Op)
	}
	return ""
}

func etcdFeatureInOp(op *trivetpb.Op) string {
	if what := etcdFeatureInOne(op); what != "" {
		return what
	}
	txn := op.GetTxn()
	for _, ops := range [...][]*trivetpb.Op{txn.GetThen(), txn.GetElse()} {
		for _, o := range ops {
			if o.GetTxn() != nil {
				return "a txn in a txn"
			}
			if what := etcdFeatureInOne(o); what != "" {
				return what
			}
		}
	}
	return ""
}

// etcdFeatureInOne is like etcdFeatureInOp, but does not descend into a txn's operations.
func etcdFeatureInOne(op *trivetpb.Op) string {
	switch op := op.Op.(type) {
	case *trivetpb.Op_Put:
		if op.Put.KeepValue || op.Put.KeepLease {
			return "a put that keeps a part of the item"
		}
	case *trivetpb.Op_Range:
		if !PlainRange(op.Range) {
			return "a range that is sorted, filtered, without a limit, or of an earlier revision"
		}
	case *trivetpb.Op_Txn:
		for _, c := range op.Txn.If {
			if c.OrMissing {
				return "a comparison that takes an empty range for a missing key"
			}
		}
	}
	return ""
}
