package store

import (
	"slices"

	"trivet/trivetpb"
)

// What the state machine makes of a log is numbered by levels. During an upgrade, the members of a
// cluster are of several versions, and all must make the same of every entry. So everything that a
// version adds gets a new level: a command, a field, another answer to the same command, a record
// in a snapshot. It is neither used nor proposed before the state has that level. The settings of a
// Marker raise the level, at one entry of the log, when every member has said that it knows the new
// one (raftnode/level.go). The level never decreases.
//
// A version that does not know a level stops at the entry that raises the state to it, and does not
// read its snapshots; the error names both levels. It is better that such a member is out of
// service than that it has a different state.
//
// A new version that changes any of this must do three things:
//
//   - Increase Level, and make what is new depend on it: a.settings.Level >= n.
//   - Add a case to formatOf, if snapshots have something new.
//   - Keep a golden file of each format, which must always be readable.

// The levels so far:
//
//	1  configurations have the data folders of their members (raftnode/folder.go);
//	   the state machine does the same as at level 0
//	2  the text of a remembered problem is not part of the state (answers.go); a
//	   restore ends at the first key beyond the quota (backup.go); a command may look
//	   at a limited number of keys (budget.go); locks have their own share of the quota
//	   (lockquota.go) and their own limit of leases (lease.go), and idempotency keys
//	   have twice the room (identity.go); a request for a lock may continue an earlier
//	   one (lock.go)
//	3  pools of instances that own partitions (pool.go)
//	4  a ttl may be ten years instead of a day, except that of a session (ids.go)
//	5  API tokens (apitoken.go); configurations have the public keys of members that
//	   use TLS (raftnode/internal/raftconf/key.go)
//	6  what etcd's API needs: txns in txns, ranges that are sorted, filtered or of an
//	   earlier revision (ranges.go), compaction on demand (history.go), leases whose id
//	   the caller chooses, and puts that keep the value or the lease
//	7  the lineage of the state, and revision jumps (lineage.go); bounded counters, touch,
//	   patches (patch.go), queues (queue.go) and indexes (index.go); TTLs count toward the
//	   quota instead of MaxLeases (quota.go); undrain and holds (poolholds.go); limits that follow
//	   the voters (capacity.go); resources shared among token names (shares.go); tokens bound to
//	   certificates; the deletes of the compact revision
//	8  expensive commands are deferred (work.go); restores ignore the quota and keep remaining
//	   times (backup.go); retries of jobs are outside the quota (quota.go); certificate bindings are
//	   renewed and replaced in place (apitoken.go); real-time deadlines (dated.go); job groups and
//	   outcomes of a nack; index defaults, arrays and cheaper entries; comparisons of times and null;
//	   prefix quotas (prefixquota.go); rules for indexes, enqueuing and exact names
//	9  a TTL always ends with its last key, and restores accept leftovers (leftovers.go); a command
//	   without a token sees the idempotency keys of all token names (identityscope.go); all work is
//	   charged (work.go) and background work takes turns (background.go); large deletes leave stale index
//	   entries (indexstale.go); strict indexes; prefix quotas can count index entries; follower entries end with their token;
//	   idempotency keys with small results are charged less (keyed.go);
//	   unique jobs, pauses and retention (queuesettings.go); only suspects are delivered alone; scheduled jobs
//	   join the end of their group; a job without a state is deleted (queuesettle.go)

// Level is the highest feature level that this version supports.
const Level = 9

// The level from which on something is so.
const (
	levelDetailUncounted = 2
	levelBounded         = 2
	levelShares          = 2
	// levelContinues: see continueWait.
	levelContinues = 2
	// levelYears: see longestTTL.
	levelYears = 4
)

// LevelPools is the first level that supports pools.
const LevelPools = 3

// LevelEtcd is the first level that supports the etcd API.
const LevelEtcd = 6

// LevelLineage is the first level at which the state records its cluster and revisions can jump.
const LevelLineage = 7

// LevelData is the first level that supports bounded counters, patches, queues and indexes.
const LevelData = 7

// LevelRestore is the first level at which a restore ignores the quota and MaxUploadBytes, and keeps
// the remaining time of delays and key TTLs.
const LevelRestore = 8

// formatOf returns the format of snapshots at a level. So it is also the newest format that a
// version can read if it knows no higher level.
func formatOf(level uint64) uint32 {
	switch {
	case level == 0:
		return 2
	case level < LevelPools:
		return 3 // 3 added the level
	case level < LevelTokens:
		return 4 // 4 added pools
	case level < LevelLineage:
		return 5 // 5 added API tokens
	case level < LevelDated:
		return 6 // 6 added the lineage, indexes and delayed jobs
	case level < LevelMeter:
		return 7 // 7 added dated leases, prefix quotas, and options of indexes and access rules
	}
	return 8 // 8 added stale documents, urgent leases, and quotas that count index entries
}

// Level returns the state's level.
func (s *Store) Level() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.state.settings.Level
}

// KnownLevel returns the highest level that this Store supports.
func (s *Store) KnownLevel() uint64 { return s.level }

// LevelOf returns the level required to propose a valid command, and the name of the feature that
// requires it. It returns 0 if every version supports the command.
func LevelOf(c *trivetpb.Command) (level uint64, what string) {
	if what := meteredIn(c); what != "" {
		return LevelMeter, what
	}
	if what := queueControlIn(c.GetOp()); what != "" {
		return LevelQueueControl, what
	}
	if c.GetTokenCreate().GetReplace() {
		return LevelRebind, rebindFeature
	}
	if what := datedIn(c.GetOp()); what != "" {
		return LevelDated, what
	}
	if comparesTimeOrNull(c.GetOp()) {
		return levelDocuments, timeOrNullFeature
	}
	if hasNamedRules(c.GetTokenCreate().GetToken()) {
		return levelNamedRules, namedRulesFeature
	}
	if c.GetQuotaSet() != nil {
		return levelPrefixQuotas, prefixQuotasFeature
	}
	if what := groupsIn(c.GetOp()); what != "" {
		return LevelGroups, what
	}
	if jumps(c) {
		return LevelLineage, revisionJumps
	}
	if needsUndrain(c) {
		return levelUndrain, undrainFeature
	}
	if c.GetTokenCreate().GetToken().GetCertificate() != "" {
		return levelCertificates, certificatesFeature
	}
	if usesIndexOptions(c) {
		return levelIndexOptions, indexOptionsFeature
	}
	if ofIndexes(c) {
		return LevelData, "indexes"
	}
	if what := dataIn(c.GetOp()); what != "" {
		return LevelData, what
	}
	if what := etcdsIn(c); what != "" {
		return LevelEtcd, what
	}
	if c.Token != 0 || ofTokens(c) {
		return LevelTokens, "API tokens"
	}
	if longestIn(c) > dayMS {
		return levelYears, "a ttl of more than 24h"
	}
	if ofPools(c) || slices.ContainsFunc(c.Guards, func(g *trivetpb.Guard) bool { return len(g.GetPool()) > 0 }) {
		return LevelPools, "pools"
	}
	return 0, ""
}

// meteredIn returns what in the command needs LevelMeter; "" if nothing does.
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

// jumps reports whether the command needs LevelLineage.
func jumps(c *trivetpb.Command) bool {
	r := c.GetRestoreCommit()
	return c.GetAdvance() != nil || r.GetUnixMicros() != 0 || r.GetSource() != ""
}

func ofIndexes(c *trivetpb.Command) bool { return c.GetIndexCreate() != nil || c.GetIndexDrop() != nil }

// dataIn returns what in the operation needs LevelData; "" if nothing does.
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

func unknownBefore(what string) *trivetpb.Problem {
	return problemf(trivetpb.Code_BAD_REQUEST, "the cluster does not know %s before all members are of a version that does", what)
}

// etcdsIn returns what in the command needs LevelEtcd; "" if nothing does.
func etcdsIn(c *trivetpb.Command) string {
	switch c := c.Command.(type) {
	case *trivetpb.Command_Compact:
		return "compaction on demand"
	case *trivetpb.Command_LeaseGrant:
		if c.LeaseGrant.Id != 0 {
			return "a chosen lease id"
		}
	case *trivetpb.Command_Op:
		return etcdsInOp(c.Op)
	}
	return ""
}

func etcdsInOp(op *trivetpb.Op) string {
	if what := etcdsInOne(op); what != "" {
		return what
	}
	txn := op.GetTxn()
	for _, ops := range [...][]*trivetpb.Op{txn.GetThen(), txn.GetElse()} {
		for _, o := range ops {
			if o.GetTxn() != nil {
				return "a txn in a txn"
			}
			if what := etcdsInOne(o); what != "" {
				return what
			}
		}
	}
	return ""
}

// etcdsInOne is etcdsInOp without the operations of a txn.
func etcdsInOne(op *trivetpb.Op) string {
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

// longestIn returns the longest ttl in the command, in milliseconds.
func longestIn(c *trivetpb.Command) uint64 {
	switch c := c.Command.(type) {
	case *trivetpb.Command_Op:
		return longestInOp(c.Op)
	case *trivetpb.Command_LeaseGrant:
		return c.LeaseGrant.TtlMs
	case *trivetpb.Command_LockAcquire:
		return c.LockAcquire.TtlMs
	case *trivetpb.Command_PoolPut:
		return c.PoolPut.TtlMs
	}
	return 0
}

func longestInOp(op *trivetpb.Op) uint64 {
	longest := op.GetPut().GetTtlMs()
	if txn := op.GetTxn(); txn != nil {
		for _, ops := range [...][]*trivetpb.Op{txn.Then, txn.Else} {
			for _, op := range ops {
				longest = max(longest, longestInOp(op))
			}
		}
	}
	return longest
}
