package store

import (
	"slices"

	"trivet/internal/trivetpb"
	"trivet/store/internal/agetree"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/ledger"
)

// rangesPerWork is how many ranges one unit of work compares the oldest keys of. It must never change.
const rangesPerWork = 8

// evictFromLargestClass is evict below levels.Reads. Its victim is the oldest write of the size class that holds the
// most bytes. That level has no overrides, so all keys are in the main group.
func (a *applier) evictFromLargestClass(in scope, needed, until uint64) (uint64, *trivetpb.Problem) {
	ranges := in.ranges
	var held [sizeClasses]uint64
	for class := range held {
		for _, r := range ranges {
			held[class] += a.limits.evictables.main[class].Size(r).Bytes
		}
	}
	a.meter(uint64(len(ranges)) * rangeWork)
	var evicted agetree.Size
	var candidates [sizeClasses][]*keyindex.Chain
	for a.chargeFor(evicted) < needed && (a.budget.work < until || evicted.Bytes == 0) {
		class := slices.Index(held[:], slices.Max(held[:]))
		if held[class] == 0 {
			break
		}
		if candidates[class] == nil {
			candidates[class] = make([]*keyindex.Chain, len(ranges))
			for i, r := range ranges {
				candidates[class][i] = a.oldestEvictable(class, r)
			}
		}
		c := a.nextVictim(class, ranges, candidates[class])
		if c.Newest().Mod > a.revision { // a key changes at most once in a revision
			held[class] = 0
			continue
		}
		if until == ledger.Never {
			if p := a.roomForEviction(); p != nil {
				return 0, p
			}
		}
		size := evictableSize(c.Key(), c.Newest())
		size.Leases *= cast.Bit(in.ttls)
		evicted, held[class] = evicted.Plus(size), held[class]-size.Bytes
		a.eraseFor(keyindex.Evicted, c, c.Newest())
		a.limits.evicted++
		if in.entries {
			evicted.Bytes += a.unindexLastErased()
		}
	}
	return a.chargeFor(evicted), nil
}

// nextVictim returns the oldest write of a class, which must have a key in the ranges. candidates has the oldest
// write of each range, or nil. Only a range whose candidate was evicted is searched again.
func (a *applier) nextVictim(class int, ranges []agetree.Range, candidates []*keyindex.Chain) (oldest *keyindex.Chain) {
	a.meter(uint64(len(ranges)) / rangesPerWork)
	for i, c := range candidates {
		if c != nil && !c.Newest().Live() {
			c = a.oldestEvictable(class, ranges[i])
			candidates[i] = c
		}
		if c != nil && (oldest == nil || c.Newest().Mod < oldest.Newest().Mod) {
			oldest = c
		}
	}
	return oldest
}

// oldestEvictable returns the oldest write of a class in a range, or nil.
func (a *applier) oldestEvictable(class int, r agetree.Range) *keyindex.Chain {
	a.meter(rangeWork)
	return a.limits.evictables.main[class].Oldest(r)
}
