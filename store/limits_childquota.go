package store

import (
	"cmp"
	"slices"
	"strings"

	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
	"trivet/store/internal/statehash"
)

// A child quota limits each child of a prefix that ends with a slash. A child is that prefix, a name and another
// slash, so it has at most one child quota. A quota that is set on a child is an override: it is stored with the
// child quota, and does not count toward MaxPrefixQuotas.
//
// Each child acts as a PrefixQuota (see child), and shares the code for refusals and evictions. No command visits all
// children. Whatever concerns them all continues in the background, from a cursor.
//
// The constants are part of the state machine and must never change.
const (
	// MaxQuotaOverrides is the maximum number of overrides of all child quotas together.
	MaxQuotaOverrides = 100_000
	// childWork is for updating the usage of a child, and sweepWork for checking it for an excess.
	childWork, sweepWork = 8, 3
)

const childQuotasFeature = "quotas for each child of a prefix"

// childQuota is a quota for each child of a prefix.
type childQuota struct {
	// PrefixQuota has the usage of the whole prefix, and the limit of a child without an override. That limit is 0
	// if the quota was removed, but still has overrides.
	PrefixQuota
	// usage has the children that hold any counted bytes. It is derived from the keys. It is the zero value in a
	// reader that needs only the checksum.
	usage btrees.COW[string, childUsage]
	// heapBytes is the memory of usage.
	heapBytes uint64
	overrides btrees.COW[string, uint64]
	// overridden has the evictable keys whose innermost override is one of these. A View must not use it.
	overridden evictGroup
	// checksum is the sum of each child's bytes times the hash of its prefix. It is linear, so that the pieces of a
	// snapshot can be verified separately. overridesSum is the sum of overrideHash.
	checksum, overridesSum uint64
	// unswept is not after any child that has evictable keys beyond its limit. It is empty only if there is none.
	unswept string
}

type childUsage struct {
	// prefix is a copy, because a part of a key would keep that key's memory alive.
	prefix           string
	bytes, evictable uint64
}

// childQuotas is sorted by prefix. Prefixes may be nested.
type childQuotas []*childQuota

// grownChild is a child that has grown during the current command, and then exceeded its limit.
type grownChild struct {
	of     *childQuota
	prefix string
}

func newChildQuota(q PrefixQuota) *childQuota {
	return &childQuota{PrefixQuota: q, usage: btrees.NewCOW[string, childUsage](), overrides: btrees.NewCOW[string, uint64]()}
}

// childOf returns the prefix of the child that contains a key under the quota's prefix, or "" if there is none.
func (q *childQuota) childOf(key string) string {
	if i := strings.IndexByte(key[len(q.Prefix):], '/'); i >= 0 {
		return key[:len(q.Prefix)+i+1]
	}
	return ""
}

// limitOf returns the limit of a child, or never if it has none.
func (q *childQuota) limitOf(prefix string) uint64 {
	limit, _ := q.overrides.Get(prefix)
	return cmp.Or(limit, q.LimitBytes, ledger.Never)
}

// child returns a copy of the limit and the usage of a child.
func (q *childQuota) child(prefix string) *PrefixQuota {
	u, _ := q.usage.Get(prefix)
	return &PrefixQuota{Prefix: prefix, LimitBytes: q.limitOf(prefix), UsedBytes: u.bytes, EvictableBytes: u.evictable, Indexes: q.Indexes}
}

// add adds bytes to the usage of a key's child, and returns the result, which is zero if the key is in no child. A
// decrease is passed negated, modulo 2^64.
func (q *childQuota) add(key string, bytes, evictable uint64) childUsage {
	q.UsedBytes += bytes
	q.EvictableBytes += evictable
	prefix := q.childOf(key)
	if prefix == "" || bytes|evictable == 0 {
		return childUsage{}
	}
	q.checksum += bytes * (statehash.OfText(prefix) | 1)
	if q.usage.Map == nil {
		return childUsage{}
	}
	u, ok := q.usage.Get(prefix)
	if !ok {
		u.prefix = strings.Clone(prefix)
		q.heapBytes += heapBytesOfChild(prefix)
	}
	u.bytes += bytes
	u.evictable += evictable
	if u.bytes == 0 {
		q.usage.Remove(prefix)
		q.heapBytes -= heapBytesOfChild(prefix)
	} else {
		q.usage.Set(u.prefix, u)
	}
	return u
}

// addToChild is add, and records a child that has grown beyond its limit.
func (room *limitRoom) addToChild(q *childQuota, key string, bytes, evictable uint64) {
	u := q.add(key, bytes, evictable)
	if grew := int64(bytes) > 0 || int64(evictable) > 0; grew && u.bytes > q.limitOf(u.prefix) {
		if c, n := (grownChild{q, u.prefix}), len(room.grownChildren); n == 0 || room.grownChildren[n-1] != c {
			room.grownChildren = append(room.grownChildren, c)
		}
	}
}

// chargeQuotas records that a key changed from one version to another. Either may be nil or a tombstone.
func (a *applier) chargeQuotas(key string, from, to *keyindex.Version) {
	a.limits.quotas.charge(key, from, to)
	for _, q := range a.limits.childQuotas {
		if q.counts(key) {
			a.meter(childWork)
			a.limits.addToChild(q, key, liveBytes(key, to)-liveBytes(key, from), evictableBytes(key, to)-evictableBytes(key, from))
			a.store.tracker.childGrew(q, key, beyond(liveBytes(key, to), liveBytes(key, from)), a.revision+1)
		}
	}
}

func (all childQuotas) find(prefix string) (int, bool) {
	return slices.BinarySearchFunc(all, prefix, func(q *childQuota, prefix string) int { return strings.Compare(q.Prefix, prefix) })
}

// parentOf returns the quota of which the prefix is a child, or nil.
func (all childQuotas) parentOf(prefix string) *childQuota {
	if name, isChild := strings.CutSuffix(prefix, "/"); isChild {
		if i, ok := all.find(name[:strings.LastIndexByte(name, '/')+1]); ok {
			return all[i]
		}
	}
	return nil
}

func (all childQuotas) overrideCount() (n int) {
	for _, q := range all {
		n += q.overrides.Len()
	}
	return n
}

func (all childQuotas) heapBytes() (sum uint64) {
	for _, q := range all {
		sum += q.heapBytes
	}
	return sum
}

func (all childQuotas) hash() (sum uint64) {
	for _, q := range all {
		sum += statehash.Mix(statehash.ChildQuota, statehash.OfText(q.Prefix), q.LimitBytes, q.UsedBytes, statehash.OfText(q.uncounted), cast.Bit(q.Indexes), q.checksum, q.overridesSum, statehash.OfText(q.unswept))
	}
	return sum
}

// overrideHash is 0 for the limit 0, which means no override.
func overrideHash(prefix string, limit uint64) uint64 {
	return cast.Bit(limit != 0) * statehash.Mix(statehash.ChildQuota, statehash.OfText(prefix), limit)
}

// override sets the limit of a child, or removes it for 0.
func (q *childQuota) override(prefix string, limit uint64) {
	old, _ := q.overrides.Get(prefix)
	if q.overridesSum += overrideHash(prefix, limit) - overrideHash(prefix, old); limit == 0 {
		q.overrides.Remove(prefix)
	} else {
		q.overrides.Set(prefix, limit)
	}
	q.noteExcess(prefix)
}

// setChildQuota adds, changes or removes the quota for each child of a prefix. Overrides outlast its removal.
func (a *applier) setChildQuota(c *trivetpb.QuotaSet) *trivetpb.Problem {
	if a.Settings.Level < levels.ChildQuotas {
		return levels.Unsupported(childQuotasFeature)
	}
	i, exists := a.limits.childQuotas.find(string(c.Prefix))
	switch {
	case c.LimitBytes == 0 && (!exists || a.limits.childQuotas[i].LimitBytes == 0):
		return trivetpb.Problemf(trivetpb.Code_NOT_FOUND, "the prefix %q has no quota for each child", c.Prefix)
	case !exists:
		return a.addChildQuota(i, c)
	}
	q := a.limits.childQuotas[i]
	isNew := q.LimitBytes == 0 && a.Settings.Level >= levels.WholeQuotas // only overrides have outlasted its removal
	q.LimitBytes = c.LimitBytes
	q.sweepAll()
	if indexes := a.countsIndexes(c); (isNew || c.Indexes != nil) && indexes != q.Indexes {
		q.Indexes = indexes
		q.restartCount()
		a.countChildren(q, a.budget.work+firstCountWork)
	}
	a.limits.dropIfUnused(q)
	return nil
}

// addChildQuota inserts a new child quota at position i. The existing quotas of its children become overrides,
// which count what the new quota counts.
func (a *applier) addChildQuota(i int, c *trivetpb.QuotaSet) *trivetpb.Problem {
	q := newChildQuota(PrefixQuota{Prefix: string(c.Prefix), LimitBytes: c.LimitBytes, Indexes: a.countsIndexes(c)})
	var others prefixQuotas
	for _, old := range a.limits.quotas {
		switch {
		case (childQuotas{q}).parentOf(old.Prefix) == nil:
			others = append(others, old)
		case old.Indexes != q.Indexes && a.Settings.Level < levels.WholeQuotas:
			return indexesDiffer(old.Prefix, q)
		default:
			q.override(old.Prefix, old.LimitBytes)
		}
	}
	if len(others)+len(a.limits.childQuotas) == MaxPrefixQuotas {
		return tooManyQuotas()
	}
	if a.limits.childQuotas.overrideCount()+q.overrides.Len() > MaxQuotaOverrides {
		return tooManyOverrides()
	}
	for _, prefix := range btrees.Of(q.overrides.Map).Keys() {
		a.indexes.forgetEntries(prefix)
		a.limits.regroup(q, prefix)
	}
	a.limits.quotas, a.limits.childQuotas = others, slices.Insert(a.limits.childQuotas, i, q)
	a.limits.recountShared()
	q.restartCount()
	a.countChildren(q, a.budget.work+firstCountWork)
	return nil
}

// setOverride adds, changes or removes the quota of one of q's children.
func (a *applier) setOverride(q *childQuota, c *trivetpb.QuotaSet) *trivetpb.Problem {
	prefix := string(c.Prefix)
	switch _, exists := q.overrides.Get(prefix); {
	case !exists && c.LimitBytes == 0:
		return trivetpb.Problemf(trivetpb.Code_NOT_FOUND, "the prefix %q has no quota of its own", prefix)
	case c.Indexes != nil && *c.Indexes != q.Indexes:
		return indexesDiffer(prefix, q)
	case !exists && a.limits.childQuotas.overrideCount() == MaxQuotaOverrides:
		return tooManyOverrides()
	}
	a.meter(keyWork)
	q.override(prefix, c.LimitBytes)
	a.limits.regroup(q, prefix)
	a.limits.recountShared()
	a.limits.dropIfUnused(q)
	return nil
}

func indexesDiffer(child string, q *childQuota) *trivetpb.Problem {
	return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the quota of %q and the quota for each child of %q must both count index entries, or neither: give them the same setting", child, q.Prefix)
}

func tooManyOverrides() *trivetpb.Problem {
	return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "at most %d children can have a quota of their own", MaxQuotaOverrides)
}

func (room *limitRoom) dropIfUnused(q *childQuota) {
	if q.LimitBytes == 0 && q.overrides.Len() == 0 {
		room.childQuotas = slices.DeleteFunc(room.childQuotas, func(other *childQuota) bool { return other == q })
	}
}

// restartCount forgets the usage of all children, which background work then counts again.
func (q *childQuota) restartCount() {
	q.UsedBytes, q.EvictableBytes, q.checksum, q.usage = 0, 0, 0, btrees.NewCOW[string, childUsage]()
	q.heapBytes, q.uncounted, q.unswept = 0, q.Prefix, ""
}

// recountWithout restarts the counts that may include the entries of an index that is being removed. Subtracting
// them would need a figure for each child and index, and a visit to each child.
func (all childQuotas) recountWithout(x *index) {
	for _, q := range all {
		if q.Indexes && x.count > 0 && (strings.HasPrefix(q.Prefix, x.prefix) || strings.HasPrefix(x.prefix, q.Prefix)) {
			q.restartCount()
		}
	}
}

// countChildren is countUntil for a child quota.
func (a *applier) countChildren(q *childQuota, work uint64) {
	a.countKeys(&q.PrefixQuota, work, func(c *keyindex.Chain, v *keyindex.Version) {
		a.meter(childWork)
		bytes := itemBytes(c.Key(), v)
		if q.Indexes {
			bytes += a.entryBytesOf(c)
		}
		a.limits.addToChild(q, c.Key(), bytes, evictableBytes(c.Key(), v))
	})
}

// exceededChild is exceededPrefixQuota for the children, and returns the innermost one. A command only frees space
// after its first call, so the children that pass are not checked again.
func (a *applier) exceededChild(op *trivetpb.Op) *PrefixQuota {
	slices.SortStableFunc(a.limits.grownChildren, func(a, b grownChild) int { return cmp.Compare(len(a.prefix), len(b.prefix)) })
	for n := len(a.limits.grownChildren); n > 0; n-- {
		c := a.limits.grownChildren[n-1]
		a.meter(childWork + uint64(a.keys.changeCount()-a.mark+a.indexes.changeCount())/4) // growth visits all changes
		if child := c.of.child(c.prefix); a.exceeds(op, child) {
			return child
		}
		c.of.noteExcess(c.prefix)
		a.limits.grownChildren = a.limits.grownChildren[:n-1]
	}
	return nil
}

// noteExcesses ends a command. It leaves to background work what the command has not evicted for the children that
// it enlarged, such as by counting their keys or by building an index.
func (room *limitRoom) noteExcesses() {
	for _, c := range room.grownChildren {
		c.of.noteExcess(c.prefix)
	}
	room.grownChildren = nil
}

func (q *childQuota) noteExcess(prefix string) {
	if (q.unswept == "" || prefix < q.unswept) && q.child(prefix).hasExcess() {
		q.unswept = prefix
	}
}

// sweepAll makes background work check every child for an excess.
func (q *childQuota) sweepAll() {
	if q.EvictableBytes > 0 {
		q.unswept = q.Prefix
	}
}

// sweepChildren is the background step that evicts for the children that exceed their limits.
func (a *applier) sweepChildren(q *childQuota, until uint64) {
	for q.unswept != "" && a.budget.work < until {
		if child := a.nextExcess(q, until); child != nil {
			_, _ = a.evict(child.scope(), child.UsedBytes-child.LimitBytes, until)
		}
	}
	a.commitChanges()
}

// nextExcess advances unswept to the next child with an excess, and returns that child. It returns nil if there is
// none, or if the command's work reaches until first.
func (a *applier) nextExcess(q *childQuota, until uint64) (found *PrefixQuota) {
	from := q.unswept
	q.unswept = ""
	btrees.Of(q.usage.Map).Ascend(from, func(prefix string, u childUsage) bool {
		if a.budget.work >= until {
			q.unswept = prefix
			return false
		}
		if a.meter(sweepWork); u.evictable > 0 && u.bytes > q.limitOf(prefix) {
			q.unswept, found = prefix, q.child(prefix)
		}
		return found == nil
	})
	return found
}

func (q *childQuota) hasSteps() bool { return q.Counting() || q.unswept != "" }
