package store

import (
	"slices"
	"strings"

	"trivet/internal/trivetpb"
	"trivet/store/internal/agetree"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

// Three kinds of limit evict keys: the quota of a prefix or a child, the store's quota, and the share of the store's
// quota for the evictable keys that have no quota of their own (inShare).
//
// A key operation that exceeds a limit evicts in its own revision, so a refusal also undoes the evictions. It
// evicts no more than it adds, which keeps its work in proportion to its size. Background work evicts any other
// excess, such as after a quota was lowered.
//
// limits_evictorder.go chooses the victims, and docs/design/eviction.md gives the reasons.
//
// The constants are part of the state machine and must never change.
const (
	// evictableShare is the inverse of the share.
	evictableShare = 4
	// evictableWork is for adding a key to the order or removing it, and rangeWork for searching one range of it.
	evictableWork, rangeWork = 32, 8
	// victimWork is the least work of choosing and evicting a key.
	victimWork = rangeWork + keyWork + evictableWork
)

// scope describes a limit: its keys, and whether it counts their TTLs and their index entries.
type scope struct {
	ranges        []agetree.Range
	ttls, entries bool
	// mainOnly excludes the keys under overrides.
	mainOnly bool
}

var storeScope = scope{ranges: []agetree.Range{{}}, ttls: true, entries: true}

func (st *state) shareScope() scope {
	return scope{ranges: st.limits.quotas.uncovered(), ttls: true, mainOnly: st.Settings.Level >= levels.LRU}
}

func (q *PrefixQuota) scope() scope {
	return scope{ranges: []agetree.Range{q.keys()}, entries: q.Indexes}
}

// shareLimit returns the limit of the share.
func (st *state) shareLimit() uint64 {
	if quota := st.quota(st.totals); quota != 0 {
		return quota / evictableShare
	}
	return ledger.Never
}

// shareExcess returns by how much the share is exceeded.
func (st *state) shareExcess() uint64 {
	size := st.shareSize()
	if size.Bytes == 0 {
		return 0
	}
	return beyond(st.chargeFor(size), st.shareLimit())
}

// storeExcess returns by how much the store's quota is exceeded.
func (st *state) storeExcess(t totals) uint64 {
	if quota := st.quota(t); quota != 0 {
		return beyond(st.charged(t), quota)
	}
	return 0
}

// fitShare evicts keys if the command has exceeded the share, and refuses the command if that is not enough.
func (a *applier) fitShare() *trivetpb.Problem {
	excess := a.shareExcess()
	if excess == 0 {
		return nil
	}
	var added, removed agetree.Size
	for c := range a.keys.changesFrom(a.mark) {
		if key := c.chain.Key(); a.inShare(key) {
			if c.v.Evictable() {
				added = added.Plus(evictableSize(key, c.v))
			}
			if c.v.Prev().Evictable() {
				removed = removed.Plus(evictableSize(key, c.v.Prev()))
			}
		}
	}
	needed := min(excess, beyond(a.chargeFor(added), a.chargeFor(removed)))
	if needed == 0 {
		return nil
	}
	freed, p := a.evict(a.shareScope(), needed, ledger.Never)
	if p != nil || freed >= needed || a.shareExcess() == 0 {
		return p
	}
	p = trivetpb.Problemf(trivetpb.Code_QUOTA_EXCEEDED, "the write has %d bytes of evictable keys, which may hold %d, a quarter of the store's quota: give their prefix a quota with trivet quota set",
		a.chargeFor(added), a.shareLimit())
	p.Limit = a.shareLimit()
	return p
}

// exceededWithin returns the innermost prefix quota inside a child that the command exceeds, or nil. Below levels.LRU,
// the child can precede such a quota if the command also exceeds an unrelated one.
func (a *applier) exceededWithin(op *trivetpb.Op, child *PrefixQuota) *PrefixQuota {
	if a.Settings.Level < levels.LRU {
		return nil
	}
	return a.firstQuota(func(q *PrefixQuota) bool { return strings.HasPrefix(q.Prefix, child.Prefix) && a.exceeds(op, q) })
}

// evictForPrefix makes room for a command that has exceeded a prefix quota, and reports whether it evicted any key.
func (a *applier) evictForPrefix(q *PrefixQuota) (bool, *trivetpb.Problem) {
	if a.totals.evictables == 0 {
		return false, nil
	}
	freed, p := a.evict(q.scope(), min(q.UsedBytes-q.LimitBytes, a.growth(*q)), ledger.Never)
	return freed > 0, p
}

// evictForStore is evictForPrefix for the store's quota.
func (a *applier) evictForStore() (bool, *trivetpb.Problem) {
	if a.totals.evictables == 0 {
		return false, nil
	}
	now := a.totals
	now.ttls -= a.leases.endingOrphans()
	freed, p := a.evict(storeScope, min(a.storeExcess(now), a.usage(now)-a.usage(a.before)), ledger.Never)
	return freed > 0, p
}

// hasExcess reports whether a limit is exceeded that eviction can help to meet.
func (st *state) hasExcess() bool {
	return st.totals.evictables > 0 && (st.shareExcess() > 0 || st.storeExcess(st.totals) > 0 || slices.ContainsFunc(st.limits.quotas, PrefixQuota.hasExcess))
}

func (q PrefixQuota) hasExcess() bool { return q.UsedBytes > q.LimitBytes && q.EvictableBytes > 0 }

// depth orders the limits for background work. A prefix quota is inside a child of a child quota only if it is
// deeper than that child quota, and contains one only if it is not.
func depth(prefix string) int { return strings.Count(prefix, "/") }

// deepestUnswept returns the deepest child quota whose children may have an excess, or nil.
func (all childQuotas) deepestUnswept() (deepest *childQuota) {
	for _, q := range all {
		if q.unswept != "" && (deepest == nil || depth(q.Prefix) > depth(deepest.Prefix)) {
			deepest = q
		}
	}
	return deepest
}

// evictExcess is the background step that evicts for the innermost limit that is exceeded, because meeting it may be
// enough for those around it. Below levels.LRU, the children are swept by steps of their own.
func (a *applier) evictExcess(until uint64) {
	isNext := (*PrefixQuota).hasExcess
	if each := a.limits.childQuotas.deepestUnswept(); each != nil && a.Settings.Level >= levels.LRU {
		isNext = func(q *PrefixQuota) bool { return q.hasExcess() && depth(q.Prefix) > depth(each.Prefix) }
		if a.firstQuota(isNext) == nil {
			a.sweepChildren(each, until)
			return
		}
	}
	if q := a.firstQuota(isNext); q != nil {
		_, _ = a.evict(q.scope(), q.UsedBytes-q.LimitBytes, until)
	} else if excess := a.shareExcess(); excess > 0 {
		_, _ = a.evict(a.shareScope(), excess, until)
	} else {
		_, _ = a.evict(storeScope, a.storeExcess(a.totals), until)
	}
	a.commitChanges()
}

// evict evicts keys in a scope until it has freed the needed bytes, the command's work has reached until, or
// only keys that the command has written are left. It returns the freed bytes.
//
// A write passes never as until. It then gets the problem of roomForEviction, if any, and evicts nothing if that
// cannot make it fit.
func (a *applier) evict(in scope, needed, until uint64) (uint64, *trivetpb.Problem) {
	if a.Settings.Level < levels.Reads {
		return a.evictFromLargestClass(in, needed, until)
	}
	var victims []*keyindex.Chain
	if until == ledger.Never {
		var p *trivetpb.Problem
		if victims, p = a.victimsOfWrite(in, needed); p != nil {
			return 0, p
		}
	} else {
		victims, _ = a.victims(in, needed, 1+beyond(until, a.budget.work)/victimWork)
	}
	var evicted agetree.Size
	for _, c := range victims {
		if a.chargeFor(evicted) >= needed || a.budget.work >= until && evicted.Bytes > 0 {
			break
		}
		if until == ledger.Never {
			if p := a.roomForEviction(); p != nil {
				return 0, p
			}
		}
		evicted = evicted.Plus(in.sizeOf(c))
		a.eraseFor(keyindex.Evicted, c, c.Newest())
		a.limits.evicted++
		if in.entries {
			evicted.Bytes += a.unindexLastErased()
		}
	}
	a.store.tracker.turnoverBytes += evicted.Bytes
	return a.chargeFor(evicted), nil
}

// sizeOf returns what the limit counts for an evictable key, apart from its index entries.
func (in scope) sizeOf(c *keyindex.Chain) agetree.Size {
	size := evictableSize(c.Key(), c.Newest())
	size.Leases *= cast.Bit(in.ttls)
	return size
}

// roomForEviction counts one more key that an operation evicts. It returns a problem if the entry has no room for
// the work, or if the operation deletes too many keys, as a small one can by marking large values that it keeps.
func (a *applier) roomForEviction() *trivetpb.Problem {
	if a.budget.light && a.budget.work > lightWork {
		return trivetpb.NewDeferral()
	}
	if a.ranged++; a.ranged <= MaxDeleteKeys {
		return nil
	}
	return tooManyEvictions()
}

func tooManyEvictions() *trivetpb.Problem {
	p := trivetpb.Problemf(trivetpb.Code_TOO_LARGE, "the write would delete or evict more than %d keys: split it", MaxDeleteKeys)
	p.Limit = MaxDeleteKeys
	return p
}
