package store

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

// ttlOverheadBytes is what the quota charges for each key with a TTL beyond the first ledger.MaxLeases. That many were
// free below levels.Data, and stay free so that an upgrade cannot fill a store. With an automatic quota, fewer
// are free on small machines.
const ttlOverheadBytes = 256

// usage returns the size of the live data.
func (st *state) usage(t totals) uint64 { return t.usage(int(st.Scaled(ledger.MaxLeases))) }

func (t totals) usage(freeTTLs int) uint64 {
	return t.bytes + t.indexBytes + uint64(max(t.ttls-freeTTLs, 0))*ttlOverheadBytes
}

// retryTotals counts the keys of jobs for retryAllowance and reserve.
type retryTotals struct {
	jobs, tried, delayed int
	// timed counts the keys taken/ID, delayed/ID and dead/ID, which may have a TTL. groups and uniques count
	// the jobs with a group and with a unique key.
	timed, groups, uniques int
	// maxBytes is how much the jobs' keys would grow if every job were retried. triedBytes is how much they
	// have grown through attempts so far.
	maxBytes, triedBytes int64
}

// count records that a job's key was created (+1) or deleted (-1).
func (r *retryTotals) count(j job, part jobPart, change int) {
	// A retry adds the key tries/ID, and replaces jobs/ID by delayed/ID.
	const fixed = len(queuePrefix+"/tries/"+"1") + itemOverheadBytes + len("delayed") - len("jobs")
	bytes := int64(change * (fixed + len(j.queue) + len(j.id)))
	switch part {
	case partData:
		r.jobs += change
		r.maxBytes += bytes
	case partTries:
		r.tried += change
		r.triedBytes += bytes
	case partDelayed:
		r.delayed += change
		r.timed += change
	case partTaken, partDead:
		r.timed += change
	case partGroup:
		r.groups += change
	case partUnique:
		r.uniques += change
	}
}

// retryAllowance returns the part of the usage that failed attempts of jobs have added. Attempts are never
// rejected for lack of space, so this part does not count toward the quota; otherwise an outage of the workers
// would block all other writes. Clients can write the same keys directly, so the allowance is limited to one
// key and one TTL per job.
//
// Charging for it at the enqueue would reject backlogs that fit at lower levels, so only the reserve
// (limits_reserve.go) accounts for it in advance.
func (st *state) retryAllowance(t totals) uint64 {
	r, undelayed := t.retries, t
	if r.tried == 0 || st.Settings.Level < levels.RetryAllowance {
		return 0
	}
	undelayed.ttls -= min(r.jobs, r.tried, r.delayed)
	return uint64(min(r.maxBytes, r.triedBytes)) + st.usage(t) - st.usage(undelayed)
}

// charged returns the bytes that count toward the quota.
func (st *state) charged(t totals) uint64 { return st.usage(t) - st.retryAllowance(t) }

// overQuotas checks the limits from the innermost: the quotas of prefixes and children, the share, and the store's
// quota. Below levels.LRU, the share comes first.
//
// A transaction may fit only once the index entries of the keys that it deleted are removed. They are removed in
// doubling steps until it fits, so the time is proportional to what the transaction adds. After that, evictable keys
// give way (limits_evict.go).
func (a *applier) overQuotas(op *trivetpb.Op) *trivetpb.Problem {
	shareIsFirst := a.Settings.Level < levels.LRU
	if shareIsFirst {
		if p := a.fitShare(); p != nil {
			return p
		}
	}
	for work := uint64(defaultEagerWork); ; work = min(2*work, ledger.Never/2) {
		if q := a.exceededPrefixQuota(op); q != nil {
			if q.Indexes && a.unindexErasedUnder(q.Prefix, work) {
				continue
			}
			if evicted, refusal := a.evictForPrefix(q); !evicted {
				return cmp.Or(refusal, a.deferIfOverdue(q.Prefix, a.overPrefixQuota(q)))
			}
			continue
		}
		if !shareIsFirst {
			if p := a.fitShare(); p != nil {
				return p
			}
		}
		if p := a.overQuota(op); p == nil {
			return nil
		} else if !a.unindexErasedUnder("", work) {
			if evicted, refusal := a.evictForStore(); !evicted {
				return cmp.Or(refusal, a.deferIfOverdue("", p))
			}
		}
	}
}

// overQuota rejects a command that increases the usage beyond the quota, except for the operations that are
// needed to empty a queue (drainsQueue and relievesQueue). Deleting and shrinking are always possible, and a
// transaction is judged as a whole.
func (a *applier) overQuota(op *trivetpb.Op) *trivetpb.Problem {
	quota, now := a.quota(a.totals), a.totals
	if quota == 0 || a.usage(now) <= quota || drainsQueue(op) || a.queues.relievesQueue(op) {
		return nil
	}
	now.ttls -= a.leases.endingOrphans()
	if quota = a.quota(now); a.charged(now) <= quota || a.usage(now) <= a.usage(a.before) {
		return nil
	}
	p := trivetpb.Problemf(trivetpb.Code_QUOTA_EXCEEDED, "the store would hold %d bytes, and its quota is %d%s", a.charged(now), quota, a.quotaCause(now))
	if a.Settings.Level >= levels.ChildQuotas {
		p.Detail += "; trivet usage shows which prefixes take the space"
	}
	return a.indexes.deferIfStale("", p)
}

// drainsQueue reports whether the operation is a receive or a nack. Both may add data, but workers need them to
// empty a queue in a full store. They can exceed the quota by two small keys and a lease per job.
func drainsQueue(op *trivetpb.Op) bool {
	return op.GetReceive() != nil || op.GetJob().GetAction() == trivetpb.JobOp_NACK
}

// quotaCause returns a suffix for a QUOTA_EXCEEDED message that names what limits the quota. It returns "" if
// the configured quota is the limit.
func (st *state) quotaCause(t totals) string {
	switch s := &st.Settings; {
	case st.quota(t) < s.Quota():
		return fmt.Sprintf(", limited by the memory of the voters, of which jobs, TTLs and large values reserve %d bytes: delete keys, or provide more", st.reserve(t))
	case s.Quota() != s.QuotaBytes:
		return ", limited by " + s.Capacity.LimitedBy + ": delete keys, or provide more"
	}
	return ""
}

// roomForError reports whether there is space to store a job's error. A nack is never rejected for lack of
// space, so errors could otherwise fill the store and block other writes. A prefix may use up to twice its
// quota, because the attempt counts of a full queue alone exceed the quota. The whole store may use 90% of its quota.
func (a *applier) roomForError(j job) bool {
	key, quota := cast.String(j.appendKey(nil, partError)), a.quota(a.totals)
	full := func(q PrefixQuota) bool {
		return (q.UsedBytes-q.EvictableBytes)/2 > q.LimitBytes && strings.HasPrefix(key, q.Prefix)
	}
	childIsFull := func(q *childQuota) bool { return strings.HasPrefix(key, q.Prefix) && full(*q.child(q.childOf(key))) }
	return (quota == 0 || a.unevictable() <= quota-quota/10) && !slices.ContainsFunc(a.limits.quotas, full) && !slices.ContainsFunc(a.limits.childQuotas, childIsFull)
}
