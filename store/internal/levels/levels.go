// Package levels names the feature level at which each behavior of the state machine begins. store/apply_level.go
// explains feature levels, and how to add one.
package levels

import "trivet/internal/trivetpb"

// The first level with each feature. These are part of the state machine and must never change.
const (
	// DetailUncounted excludes the text of a cached problem from the state (store/internal/sessions/resultcache.go).
	DetailUncounted = 2
	// Bounded limits restores (store/snapshots_backup.go) and the keys that a command visits (store/apply_budget.go).
	Bounded = 2
	// Shares gives locks their own quota (store/leases_lockquota.go) and lease limit, and doubles the room
	// for idempotency keys.
	Shares = 2
	// Continues lets a lock request take over the place of an earlier one (continueWait).
	Continues = 2

	// Pools is the first level that supports pools.
	Pools = 3

	// Years raises the longest TTL from a day to ten years, except for sessions (ledger.LongestTTL).
	Years = 4

	// Tokens is the first level that supports API tokens.
	Tokens = 5

	// Etcd is the first level that supports the etcd API.
	Etcd = 6

	// Lineage is the first level at which the state records its cluster and revisions can jump.
	Lineage = 7
	// Data is the first level that supports bounded counters, patches, queues and indexes.
	Data = 7
	// Capacity is the first level at which limits follow the voters' memory and disks.
	Capacity = 7
	// Certificates lets a token be bound to a certificate identity.
	Certificates = 7
	// CompactDeletes keeps the deletes of the compact revision (store/keys_compactdeletes.go).
	CompactDeletes = 7
	// Undrain adds holds, undrain, and instances that join drained (store/internal/pools/holds.go).
	Undrain = 7
	// Fair shares resources by the rule of package fair (store/limits_shares.go), scopes idempotency keys to
	// a token name, and gives follower entries an owner.
	Fair = 7

	// Restore is the first level at which a restore ignores the quota and maxUploadBytes, and
	// keeps the remaining time of delays and key TTLs.
	Restore = 8
	// Rebind is the first level at which a certificate binding can be renewed or replaced.
	Rebind = 8
	// Dated is the first level at which entries carry the Unix time.
	Dated = 8
	// Groups is the first level with job groups, fair retries and the outcomes of a nack.
	Groups = 8
	// NamedRules adds token rules for indexes, for enqueuing and for exact names.
	NamedRules = 8
	// IndexOptions adds defaults, entries for array elements, smaller build steps, the rebuild of
	// a failed index and the charge for packed entries.
	IndexOptions = 8
	// Documents requires a patch to be an object, counts null as 0 in an increment, compares
	// fields as times and with IS_NULL, and makes problems locate the failed operation.
	Documents = 8
	// PrefixQuotas adds quotas for prefixes (store/limits_prefixquota.go).
	PrefixQuotas = 8
	// RetryAllowance keeps the retries of jobs outside the quota (store/limits_quota.go).
	RetryAllowance = 8
	// Work defers expensive commands (store/apply_work.go).
	Work = 8

	// Meter is the first level at which all work is charged, and background work takes turns.
	Meter = 9
	// QueueControl is the first level with unique jobs, pauses, retention and receives that skip
	// suspects.
	QueueControl = 9
	// Strict adds indexes that reject the documents that they would skip, without being unique.
	Strict = 9
	// Securing lets a command without a token see the idempotency keys of every scope.
	Securing = 9
	// CompactKeyed charges an idempotency key with a small result for its encoding. Earlier keys
	// keep their charge until they expire: recounting a million of them in the entry that raises the
	// level would stall every member.
	CompactKeyed = 9
	// Leftovers ends the lease of a TTL whenever its last key is removed, and makes a RestoreCommit accept
	// a file with leftovers (store/snapshots_leftovers.go). Members that support only lower levels reject such a file as
	// corrupt.
	Leftovers = 9
	// OneState is the first level at which all members drop a large state before they load the next, and
	// spool a large staged file (store/snapshots_loading.go). The admission of restores depends on it, but no result of a
	// command does.
	OneState = 9
	// Reserve is the first level at which automatic quotas are higher, but are reduced by the memory that
	// some items need beyond their size (store/limits_reserve.go).
	Reserve = 9

	// OneVersion ends the delays of jobs after all deletions of their revision, so that no key has two
	// versions in it. A RestoreCommit accepts a file whose history has such versions (store/snapshots_leftovers.go).
	OneVersion = 10
	// JobEnds changes three rules for jobs. The ack of a deleted job releases its group. A job that a
	// transaction both changes and deletes leaves no keys. A dead letter does not expire under a retention that
	// was replaced.
	JobEnds = 10
	// EncodedTwice makes a strict or unique index reject a document that was encoded twice: a JSON string
	// whose content is an object with one of the index's fields.
	EncodedTwice = 10

	// Handover is the first level at which a former owner's write does not use up its idempotency key
	// (FencedOff), and at which no fingerprint covers an ownership guard.
	Handover = 11

	// StrictBuilds makes the build of a strict or unique index fail at a document that was encoded twice, and
	// lets any definition replace an index whose build has failed.
	StrictBuilds = 12
	// TokenLimit makes the refusal of one token too many final, instead of retryable.
	TokenLimit = 12
	// Eviction is the first level with evictable keys (store/limits_evict.go).
	Eviction = 12
	// Checks adds comparisons with an observation (store/keys_observation.go), and the replacement and deletion of jobs by
	// their unique key (store/queues_unique.go).
	Checks = 12
	// KeptValues charges work for a value that a put or a touch keeps.
	KeptValues = 12

	// RealTime is the first level at which the TTL of a key can also end in real time.
	RealTime = 13
	// Reads evicts by size and time of use, which reports of reads renew (store/limits_lastread.go). It also meets nested
	// quotas from the innermost, and refuses a write before it evicts for it.
	Reads = 13
	// Cancel makes the replacement or deletion of a unique key cancel a job in flight, and win over the earlier
	// operations of its transaction (store/queues_cancel.go).
	Cancel = 13
	// WholeChecks makes a check cover values and the existence of a next page, and not pay for deleted keys.
	WholeChecks = 13
	// SixFields lets an index have six fields instead of four.
	SixFields = 13
	// ChildQuotas adds quotas for each child of a prefix (store/limits_childquota.go), and makes the problem of a full store
	// name the command that shows the usage.
	ChildQuotas = 13

	// LRU evicts the least recently used key, and meets every limit from the innermost. It also takes the keys of a
	// child with its own quota out of the shared part of the store.
	LRU = 14

	// Conditions adds comparisons with where, and the relations in, prefix and contains.
	Conditions = 14

	// ShortTTLs lets the TTL of a key, and the delay of a job, be shorter than a second.
	ShortTTLs = 14

	// OneDeadline is the first level at which a client's put cannot have both a TTL and expires_at (store/apply_logform.go).
	OneDeadline = 14

	// CleanRefusals is the first level at which no failed command changes a key.
	CleanRefusals = 14

	// RealTimeTokens is the first level at which the TTL of an API token also ends in real time.
	RealTimeTokens = 14

	// WholeQuotas makes a new quota count index entries by default, and lets no prefix quota fail an index build.
	WholeQuotas = 14

	// Backlog keeps overdue keys from filling a quota, delaying a check that does not cover them, and pushing the
	// history out.
	Backlog = 14

	// Gather is the first level at which a follower gathers the acks for its reads. No result of a command depends on it.
	Gather = 14

	// Steps lets a transaction write a key repeatedly (store/keys_steps.go), and adds the operation require.
	Steps = 14

	// MergeTargets makes a merge patch fail on a value other than an object or null, instead of replacing it.
	MergeTargets = 14
)

// Unsupported rejects a feature of a higher level than the state's. The gate keeps such commands out
// of the log, so this text is never part of a state below DetailUncounted.
func Unsupported(what string) *trivetpb.Problem {
	return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the cluster supports %s only after all members are upgraded: complete the upgrade, run trivet cluster finalize if it is held, and retry", what)
}
