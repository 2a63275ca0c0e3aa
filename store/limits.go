package store

import (
	"slices"

	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/levels"
)

// limitRoom holds the quotas of prefixes, and the order in which keys are evicted. The store's own quota is in the
// settings. Every key operation ends in overQuotas, which checks them all.
type limitRoom struct {
	quotas      prefixQuotas
	childQuotas childQuotas
	evictables  evictables
	// lastReads has the revision at which each evictable key was last reported as read, if that is after its last
	// write.
	lastReads btrees.COW[string, uint64]

	limitScratch
}

// limitScratch is what the current entry has done under the limits. It is zero between entries.
type limitScratch struct {
	// grownChildren lists the children that the current command has taken beyond their quota.
	grownChildren []grownChild
	// evicted counts the keys that the entry has evicted, and reportedReads those in its reports of reads.
	evicted, reportedReads uint64
}

func newLimitRoom() limitRoom { return limitRoom{lastReads: btrees.NewCOW[string, uint64]()} }

func (room *limitRoom) beginCommand() { room.grownChildren = nil }

// endEntry adds the entry's counts to stats.
func (room *limitRoom) endEntry(stats *WorkStats) {
	stats.Evictions += room.evicted
	stats.ReportedReads += room.reportedReads
	room.limitScratch = limitScratch{}
}

// hasLimitSteps reports whether appendLimitSteps would append any.
func (st *state) hasLimitSteps() bool {
	return st.limits.counting() != nil || st.hasExcess() || slices.ContainsFunc(st.limits.childQuotas, (*childQuota).hasSteps)
}

// appendLimitSteps appends the background steps that evict keys, and those that count keys for a new quota.
func (a *applier) appendLimitSteps(steps []step) []step {
	sweepsApart := a.Settings.Level < levels.LRU
	if a.hasExcess() || !sweepsApart && a.limits.childQuotas.deepestUnswept() != nil {
		steps = append(steps, a.evictExcess)
	}
	for i := range a.limits.quotas {
		if q := &a.limits.quotas[i]; q.Counting() {
			steps = append(steps, func(until uint64) { a.countUntil(q, until) })
		}
	}
	for _, q := range a.limits.childQuotas {
		if q.Counting() {
			steps = append(steps, func(until uint64) { a.countChildren(q, until) })
		}
		if sweepsApart && q.unswept != "" {
			steps = append(steps, func(until uint64) { a.sweepChildren(q, until) })
		}
	}
	return steps
}

// undoCharge reverts what the limits have recorded of a change.
func (a *applier) undoCharge(undone change) {
	c, v := undone.chain, undone.v
	a.chargeQuotas(c.Key(), v, v.Prev())
	a.trackEvictable(c, v, v.Prev())
	a.limits.evicted -= cast.Bit(v.Evicted())
}

// chargeEntries adds bytes to the quotas that count a key's entries in an index. A decrease is passed negated,
// modulo 2^64.
func (room *limitRoom) chargeEntries(x *index, key string, bytes uint64) {
	for i := range room.quotas {
		if q := &room.quotas[i]; q.Indexes && q.counts(key) {
			q.UsedBytes += bytes
			x.quotaBytes[q.Prefix] += bytes
		}
	}
	for _, q := range room.childQuotas {
		if q.Indexes && q.counts(key) {
			room.addToChild(q, key, bytes, 0)
		}
	}
}

// unchargeIndex removes all entries of an index from the quotas of prefixes.
func (room *limitRoom) unchargeIndex(x *index) {
	for i := range room.quotas {
		room.quotas[i].UsedBytes -= x.quotaBytes[room.quotas[i].Prefix]
	}
	clear(x.quotaBytes)
	room.childQuotas.recountWithout(x)
}

func (room *limitRoom) hash() uint64 { return room.quotas.hash() + room.childQuotas.hash() }

func (room *limitRoom) isFrozen() bool {
	return room.lastReads.Frozen != nil && room.childQuotas.frozen()
}

func (room *limitRoom) freeze() {
	btrees.Freeze(&room.lastReads)
	room.childQuotas.freeze()
}

// share gives a new View the frozen copies.
func (room *limitRoom) share(v *View) {
	v.lastReads, v.rest.quotas, v.rest.childQuotas = room.lastReads.Frozen, slices.Clone(room.quotas), room.childQuotas.forView()
}

// addUsage sets the sizes that the quota depends on.
func (st *state) addUsage(stats *Stats) {
	stats.Bytes, stats.EvictableBytes = st.usage(st.totals), st.chargeFor(st.limits.evictables.all)
	stats.RetryBytes = st.retryAllowance(st.totals)
	stats.ReservedBytes = st.reserve(st.totals) * cast.Bit(st.Settings.Level >= levels.Reserve)
}
