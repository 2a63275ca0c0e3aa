package store

import (
	"trivet/internal/trivetpb"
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
//   - Increase Level if it has been released, add a constant below, and gate the change on it.
//   - Make LevelOf return it for the commands that need it.
//   - Add a case to formatOf, if snapshots have something new.
//   - Keep a golden file of each format, which must always be readable.
//   - Describe the level in docs/design/compatibility.md, which lists everything that each one adds.

// Level is the highest feature level that this version supports.
const Level = 13

// MinLevel is the highest feature level of the previous release. Peers must support it, and this version serves
// requests only from it on. Every leader raises the state to it with its term-start entry. Only the state machine
// knows the levels below it, because stored logs and archives have entries of those levels.
const MinLevel = 13

// The first level with each feature. These are part of the state machine and must never change.
const (
	// levelDetailUncounted excludes the text of a cached problem from the state (resultcache.go).
	levelDetailUncounted = 2
	// levelBounded limits restores (store/backup.go) and the keys that a command visits (budget.go).
	levelBounded = 2
	// levelShares gives locks their own quota (lockquota.go) and lease limit, and doubles the room
	// for idempotency keys.
	levelShares = 2
	// levelContinues lets a lock request take over the place of an earlier one (continueWait).
	levelContinues = 2

	// levelPools is the first level that supports pools.
	levelPools = 3

	// levelYears raises the longest TTL from a day to ten years, except for sessions (longestTTL).
	levelYears = 4

	// LevelTokens is the first level that supports API tokens.
	LevelTokens = 5

	// levelEtcd is the first level that supports the etcd API.
	levelEtcd = 6

	// levelLineage is the first level at which the state records its cluster and revisions can jump.
	levelLineage = 7
	// levelData is the first level that supports bounded counters, patches, queues and indexes.
	levelData = 7
	// levelCapacity is the first level at which limits follow the voters' memory and disks.
	levelCapacity = 7
	// levelCertificates lets a token be bound to a certificate identity.
	levelCertificates = 7
	// levelCompactDeletes keeps the deletes of the compact revision (compactdeletes.go).
	levelCompactDeletes = 7
	// levelUndrain adds holds, undrain, and instances that join drained (poolholds.go).
	levelUndrain = 7
	// levelFair shares resources by the rule of package fair (shares.go), scopes idempotency keys to
	// a token name, and gives follower entries an owner.
	levelFair = 7

	// levelRestore is the first level at which a restore ignores the quota and maxUploadBytes, and
	// keeps the remaining time of delays and key TTLs.
	levelRestore = 8
	// levelRebind is the first level at which a certificate binding can be renewed or replaced.
	levelRebind = 8
	// levelDated is the first level at which entries carry the Unix time.
	levelDated = 8
	// levelGroups is the first level with job groups, fair retries and the outcomes of a nack.
	levelGroups = 8
	// levelNamedRules adds token rules for indexes, for enqueuing and for exact names.
	levelNamedRules = 8
	// levelIndexOptions adds defaults, entries for array elements, smaller build steps, the rebuild of
	// a failed index and the charge for packed entries.
	levelIndexOptions = 8
	// levelDocuments requires a patch to be an object, counts null as 0 in an increment, compares
	// fields as times and with IS_NULL, and makes problems locate the failed operation.
	levelDocuments = 8
	// levelPrefixQuotas adds quotas for prefixes (prefixquota.go).
	levelPrefixQuotas = 8
	// levelRetryAllowance keeps the retries of jobs outside the quota (quota.go).
	levelRetryAllowance = 8
	// levelWork defers expensive commands (work.go).
	levelWork = 8

	// levelMeter is the first level at which all work is charged, and background work takes turns.
	levelMeter = 9
	// levelQueueControl is the first level with unique jobs, pauses, retention and receives that skip
	// suspects.
	levelQueueControl = 9
	// levelStrict adds indexes that reject the documents that they would skip, without being unique.
	levelStrict = 9
	// levelSecuring lets a command without a token see the idempotency keys of every scope.
	levelSecuring = 9
	// levelCompactKeyed charges an idempotency key with a small result for its encoding. Earlier keys
	// keep their charge until they expire: recounting a million of them in the entry that raises the
	// level would stall every member.
	levelCompactKeyed = 9
	// levelLeftovers ends the lease of a TTL whenever its last key is removed, and makes a RestoreCommit accept
	// a file with leftovers (leftovers.go). Members that support only lower levels reject such a file as
	// corrupt.
	levelLeftovers = 9
	// levelOneState is the first level at which all members drop a large state before they load the next, and
	// spool a large staged file (loading.go). The admission of restores depends on it, but no result of a
	// command does.
	levelOneState = 9
	// levelReserve is the first level at which automatic quotas are higher, but are reduced by the memory that
	// some items need beyond their size (reserve.go).
	levelReserve = 9

	// levelOneVersion ends the delays of jobs after all deletions of their revision, so that no key has two
	// versions in it. A RestoreCommit accepts a file whose history has such versions (leftovers.go).
	levelOneVersion = 10
	// levelJobEnds changes three rules for jobs. The ack of a deleted job releases its group. A job that a
	// transaction both changes and deletes leaves no keys. A dead letter does not expire under a retention that
	// was replaced.
	levelJobEnds = 10
	// levelEncodedTwice makes a strict or unique index reject a document that was encoded twice: a JSON string
	// whose content is an object with one of the index's fields.
	levelEncodedTwice = 10

	// levelHandover is the first level at which a former owner's write does not use up its idempotency key
	// (fencedOff), and at which no fingerprint covers an ownership guard.
	levelHandover = 11

	// levelStrictBuilds makes the build of a strict or unique index fail at a document that was encoded twice, and
	// lets any definition replace an index whose build has failed.
	levelStrictBuilds = 12
	// levelTokenLimit makes the refusal of one token too many final, instead of retryable.
	levelTokenLimit = 12
	// levelEviction is the first level with evictable keys (evict.go).
	levelEviction = 12
	// levelChecks adds comparisons with an observation (observation.go), and the replacement and deletion of jobs by
	// their unique key (queueunique.go).
	levelChecks = 12
	// levelKeptValues charges work for a value that a put or a touch keeps.
	levelKeptValues = 12

	// levelRealTime is the first level at which the TTL of a key can also end in real time.
	levelRealTime = 13
	// levelReads evicts by size and time of use, which reports of reads renew (lastread.go). It also meets nested
	// quotas from the innermost, and refuses a write before it evicts for it.
	levelReads = 13
	// levelCancel makes the replacement or deletion of a unique key cancel a job in flight, and win over the earlier
	// operations of its transaction (queuecancel.go).
	levelCancel = 13
	// levelWholeChecks makes a check cover values and the existence of a next page, and not pay for deleted keys.
	levelWholeChecks = 13
	// levelSixFields lets an index have six fields instead of four.
	levelSixFields = 13
	// levelChildQuotas adds quotas for each child of a prefix (childquota.go), and makes the problem of a full store
	// name the command that shows the usage.
	levelChildQuotas = 13
)

// formatOf returns the snapshot format of a level. It is also the newest format that a release limited to that
// level can read.
func formatOf(level uint64) uint32 {
	switch {
	case level == 0:
		return 2
	case level < levelPools:
		return 3 // 3 added the level
	case level < LevelTokens:
		return 4 // 4 added pools
	case level < levelLineage:
		return 5 // 5 added API tokens
	case level < levelDated:
		return 6 // 6 added the lineage, indexes and delayed jobs
	case level < levelMeter:
		return 7 // 7 added dated leases, prefix quotas, and options of indexes and access rules
	case level < levelEviction:
		return 8 // 8 added stale documents, urgent leases, and quotas that count index entries
	case level < levelRealTime:
		return 9 // 9 added evictable keys
	}
	return 10 // 10 added the real-time deadlines of TTLs, the last reads of evictable keys, and child quotas
}

// Level returns the state's feature level. It does not wait for an entry that is being applied.
func (s *Store) Level() uint64 { return s.stateLevel.Load() }

// KnownLevel returns the highest level that this Store supports.
func (s *Store) KnownLevel() uint64 { return s.level }

// LevelOf returns the level required to propose a valid command, which is at least MinLevel, and the name of the
// feature that requires it.
func LevelOf(*trivetpb.Command) (level uint64, what string) { return MinLevel, "writes" }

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

// meteredIn returns what in the command needs levelMeter; "" if nothing does.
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

// jumps reports whether the command needs levelLineage.
func jumps(c *trivetpb.Command) bool {
	r := c.GetRestoreCommit()
	return c.GetAdvance() != nil || r.GetUnixMicros() != 0 || r.GetSource() != ""
}

func isIndexCommand(c *trivetpb.Command) bool {
	return c.GetIndexCreate() != nil || c.GetIndexDrop() != nil
}

// dataIn returns what in the operation needs levelData; "" if nothing does.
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

// unsupportedAtLevel rejects a feature of a higher level than the state's. The gate keeps such commands out
// of the log, so this text is never part of a state below levelDetailUncounted.
func unsupportedAtLevel(what string) *trivetpb.Problem {
	return problemf(trivetpb.Code_BAD_REQUEST, "the cluster supports %s only after all members are upgraded: complete the upgrade, run trivet cluster finalize if it is held, and retry", what)
}

// etcdFeatureIn names a feature in the command that needs levelEtcd, or returns "".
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
