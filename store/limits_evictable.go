package store

import (
	"math/bits"
	"slices"
	"strings"

	"trivet/internal/prefix"
	"trivet/internal/trivetpb"
	"trivet/store/internal/agetree"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/ledger"
	"trivet/store/internal/pools"
)

// This file keeps the order and the totals of evictable keys, and limits_evict.go decides when they are evicted. Both
// are derived from the keys and their last reads (limits_lastread.go).

// sizeClasses is the number of size classes: below 256 bytes, below 1 KiB, and so on in powers of four. The last
// has no upper bound.
const sizeClasses = 8

// sizeClass returns the class of an item, which has more than itemOverheadBytes.
func sizeClass(bytes uint64) int { return min((bits.Len64(bytes)-7)/2, sizeClasses-1) }

// evictables holds the live evictable keys.
type evictables struct {
	classes [sizeClasses]agetree.Tree
	// all is their size, and shared that of those under no prefix quota.
	all, shared agetree.Size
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
		a.addEvictable(c, to, lastUse(c.Key(), to, a.limits.lastReads.Map)) // an undo restores the last read
	}
	a.store.tracker.turnoverBytes += beyond(evictableBytes(c.Key(), to), evictableBytes(c.Key(), from))
}

func (st *state) addEvictable(c *keyindex.Chain, v *keyindex.Version, lastUse uint64) {
	e, size := &st.limits.evictables, evictableSize(c.Key(), v)
	e.classes[sizeClass(size.Bytes)].Insert(c, lastUse, size)
	e.all = e.all.Plus(size)
	if !st.limits.covered(c.Key()) {
		e.shared = e.shared.Plus(size)
	}
	st.totals.evictables++
}

func (st *state) removeEvictable(key string, v *keyindex.Version) {
	e, size := &st.limits.evictables, evictableSize(key, v)
	e.classes[sizeClass(size.Bytes)].Delete(key)
	e.all = e.all.Minus(size)
	if !st.limits.covered(key) {
		e.shared = e.shared.Minus(size)
	}
	st.totals.evictables--
}

// recountShared must follow every change to the set of prefixes with a quota.
func (room *limitRoom) recountShared() {
	e := &room.evictables
	e.shared = agetree.Size{}
	for _, r := range room.quotas.uncovered() {
		for i := range e.classes {
			e.shared = e.shared.Plus(e.classes[i].Size(r))
		}
	}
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

// covered reports whether the key is under a prefix quota. A child quota does not count, because it limits neither
// the number of children nor the keys that are in none.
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
