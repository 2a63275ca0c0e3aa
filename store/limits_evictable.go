package store

import (
	"math/bits"
	"slices"
	"strings"

	"trivet/internal/prefix"
	"trivet/internal/trivetpb"
	"trivet/store/internal/agetree"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
	"trivet/store/internal/pools"
)

// This file keeps the order and the totals of evictable keys, and limits_evict.go decides when they are evicted. Both
// are derived from the keys and their last reads (limits_lastread.go).

// sizeClasses is the number of size classes: below 256 bytes, below 1 KiB, and so on in powers of four. The last
// has no upper bound.
const sizeClasses = 8

// sizeClass returns the class of an item, which has more than itemOverheadBytes.
func sizeClass(bytes uint64) int { return min((bits.Len64(bytes)-7)/2, sizeClasses-1) }

// evictGroup orders a set of evictable keys. It has a tree for each size class, which only the rules below
// levels.LRU tell apart.
type evictGroup [sizeClasses]agetree.Tree

func (g *evictGroup) treeFor(bytes uint64) *agetree.Tree { return &g[sizeClass(bytes)] }

func (g *evictGroup) size(ranges ...agetree.Range) (size agetree.Size) {
	for i := range g {
		for _, r := range ranges {
			size = size.Plus(g[i].Size(r))
		}
	}
	return size
}

// move moves the keys under a prefix to another group. At most one of the two may have such keys.
func (g *evictGroup) move(prefix string, to *evictGroup) {
	keys := (&PrefixQuota{Prefix: prefix}).keys()
	for i := range g {
		g[i].Move(keys, &to[i])
	}
}

// evictables holds the live evictable keys.
//
// A key under an override is in the group of the innermost child quota that has an override for it, and any other
// key is in the main group. The share thus finds its keys without visiting the overrides, and a change of an
// override moves one range between two groups.
type evictables struct {
	main evictGroup
	// all is the size of all groups. Of the keys under no prefix quota, shared is the size of those in the main group,
	// and overridden that of the others.
	all, shared, overridden agetree.Size
}

// groupOf returns the group that holds a key if it is evictable.
func (room *limitRoom) groupOf(key string) *evictGroup {
	for _, q := range slices.Backward(room.childQuotas) {
		if q.overrides.Len() > 0 && strings.HasPrefix(key, q.Prefix) {
			if _, ok := q.overrides.Get(q.childOf(key)); ok {
				return &q.overridden
			}
		}
	}
	return &room.evictables.main
}

// regroup moves the keys of a child whose override was set or removed. recountShared must follow.
func (room *limitRoom) regroup(q *childQuota, child string) {
	outer := room.groupOf(q.Prefix)
	if _, ok := q.overrides.Get(child); ok {
		outer.move(child, &q.overridden)
	} else {
		q.overridden.move(child, outer)
	}
}

// groupLoaded ends the loading of a snapshot, which has put all keys into the main group.
func (room *limitRoom) groupLoaded() {
	for _, q := range room.childQuotas { // outer ones come first
		btrees.Of(q.overrides.Map).Scan(func(child string, _ uint64) bool {
			room.regroup(q, child)
			return true
		})
	}
	room.recountShared()
}

// sizeIn returns the size of the evictable keys of all groups in the ranges.
func (room *limitRoom) sizeIn(ranges ...agetree.Range) agetree.Size {
	size := room.evictables.main.size(ranges...)
	for _, q := range room.childQuotas {
		size = size.Plus(q.overridden.size(ranges...))
	}
	return size
}

func evictableSize(key string, v *keyindex.Version) agetree.Size {
	return agetree.Size{Bytes: itemBytes(key, v), Leases: cast.Bit(v.Lease() != 0)}
}

// evictableBytes returns the size of a version if it is evictable, and otherwise 0.
func evictableBytes(key string, v *keyindex.Version) uint64 {
	if !v.Evictable() {
		return 0
	}
	return itemBytes(key, v)
}

// trackEvictable records that a key changed from one version to another. Either may be nil or a tombstone.
func (a *applier) trackEvictable(c *keyindex.Chain, from, to *keyindex.Version) {
	if from.Evictable() {
		a.meter(evictableWork)
		a.removeEvictable(c.Key(), from)
	}
	if to.Evictable() {
		a.meter(evictableWork)
		a.addEvictable(a.limits.groupOf(c.Key()), c, to, lastUse(c.Key(), to, a.limits.lastReads.Map)) // an undo restores the last read
	}
	a.store.tracker.turnoverBytes += beyond(evictableBytes(c.Key(), to), evictableBytes(c.Key(), from))
}

func (st *state) addEvictable(g *evictGroup, c *keyindex.Chain, v *keyindex.Version, lastUse uint64) {
	e, size := &st.limits.evictables, evictableSize(c.Key(), v)
	g.treeFor(size.Bytes).Insert(c, lastUse, size)
	e.all = e.all.Plus(size)
	if total := e.uncoveredOf(g); !st.limits.covered(c.Key()) {
		*total = total.Plus(size)
	}
	st.totals.evictables++
}

func (st *state) removeEvictable(key string, v *keyindex.Version) {
	e, g, size := &st.limits.evictables, st.limits.groupOf(key), evictableSize(key, v)
	g.treeFor(size.Bytes).Delete(key)
	e.all = e.all.Minus(size)
	if total := e.uncoveredOf(g); !st.limits.covered(key) {
		*total = total.Minus(size)
	}
	st.totals.evictables--
}

// uncoveredOf returns the total that counts a group's keys under no prefix quota.
func (e *evictables) uncoveredOf(g *evictGroup) *agetree.Size {
	if g == &e.main {
		return &e.shared
	}
	return &e.overridden
}

// recountShared must follow every change to the set of prefixes with a quota or an override.
func (room *limitRoom) recountShared() {
	e, ranges := &room.evictables, room.quotas.uncovered()
	e.shared = e.main.size(ranges...)
	e.overridden = room.sizeIn(ranges...).Minus(e.shared)
}

// shareSize returns the size of the keys that count toward the share.
func (st *state) shareSize() agetree.Size {
	e := &st.limits.evictables
	if st.Settings.Level < levels.LRU {
		return e.shared.Plus(e.overridden)
	}
	return e.shared
}

// inShare reports whether a key counts toward the share if it is evictable. The default limit of a child quota does
// not take it out, because that limits neither the number of children nor the keys that are in none.
func (st *state) inShare(key string) bool {
	return !st.limits.covered(key) && (st.Settings.Level < levels.LRU || st.limits.groupOf(key) == &st.limits.evictables.main)
}

// chargeFor returns what evictable keys of that size count toward the store's quota, apart from their index entries.
// Their TTLs count as the last ones, which are the first to be charged.
func (st *state) chargeFor(size agetree.Size) uint64 {
	if size.Leases == 0 {
		return size.Bytes
	}
	return size.Bytes + min(size.Leases, uint64(max(st.totals.ttls-int(st.Scaled(ledger.MaxLeases)), 0)))*ttlOverheadBytes
}

// unevictable returns the part of the store's charge that eviction cannot free. What cannot evict for itself is
// admitted by this measure, and background work evicts afterwards.
func (st *state) unevictable() uint64 {
	return beyond(st.charged(st.totals), st.chargeFor(st.limits.evictables.all))
}

// beyond returns by how much used exceeds limit, or 0.
func beyond(used, limit uint64) uint64 { return used - min(used, limit) }

// covered reports whether the key is under a prefix quota. Child quotas and their overrides do not count.
func (room *limitRoom) covered(key string) bool {
	return slices.ContainsFunc(room.quotas, func(q PrefixQuota) bool { return strings.HasPrefix(key, q.Prefix) })
}

// allQuotas returns the quotas of both kinds, sorted by prefix. A child quota has the limit 0 there, because any of
// its children may be full.
func (room *limitRoom) allQuotas() prefixQuotas {
	all := slices.Clip(room.quotas)
	for _, q := range room.childQuotas {
		i, _ := all.find(q.Prefix)
		all = slices.Insert(all, i, q.PrefixQuota)
		all[i].LimitBytes = 0
	}
	return all
}

// uncovered returns the ranges of the keys that are under no prefix with a quota.
func (all prefixQuotas) uncovered() (ranges []agetree.Range) {
	start := ""
	for i := range all {
		if r := all[i].keys(); r.Start >= start { // otherwise the prefix is nested in an earlier one
			ranges, start = append(ranges, agetree.Range{Start: start, End: r.Start}), r.End
		}
	}
	return append(ranges, agetree.Range{Start: start})
}

// keys returns the range that the quota limits. It has an end, because a prefix is UTF-8.
func (q *PrefixQuota) keys() agetree.Range {
	return agetree.Range{Start: q.Prefix, End: string(prefix.End(q.Prefix))}
}

// mayBeEvictable excludes the keys of queues and pools, whose deletion changes other keys.
func mayBeEvictable(key string) bool {
	return !strings.HasPrefix(key, queuePrefix) && !strings.HasPrefix(key, pools.Prefix)
}

func checkEvictable(op *trivetpb.PutOp) *trivetpb.Problem {
	if op.Evictable && !mayBeEvictable(cast.String(op.Key)) {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "keys under %s and %s cannot be evictable: use another prefix for the cache", queuePrefix, pools.Prefix)
	}
	return nil
}
