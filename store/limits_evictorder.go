package store

import (
	"math/bits"

	"trivet/internal/trivetpb"
	"trivet/store/internal/agetree"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/levels"
)

// victims returns the next keys to evict in a scope, in order, and their size. It stops once they hold the needed
// bytes without their index entries, or at the given number of keys. It changes nothing.
//
// The victim is the least recently used key, or the first in key order of those that were last used in the same
// revision. The keys that the command has written stay.
func (a *applier) victims(in scope, needed, most uint64) (victims []*keyindex.Chain, size agetree.Size) {
	var byClass [sizeClasses]agetree.Cursor
	order, isLRU := &byClass[0], a.Settings.Level >= levels.LRU
	for class := range byClass {
		if !isLRU {
			order = &byClass[class]
		}
		order.Add(&a.limits.evictables.main[class], in.ranges)
		for _, q := range a.limits.childQuotas {
			if !in.mainOnly {
				order.Add(&q.overridden[class], in.ranges)
			}
		}
	}
	a.meter(uint64(len(in.ranges)) * rangeWork)
	if isLRU && !in.mainOnly {
		a.meter(uint64(len(a.limits.childQuotas)) * rangeWork)
	}
	for a.chargeFor(size) < needed && uint64(len(victims)) < most {
		if !isLRU {
			order = a.largestSizeTimesAge(&byClass)
		}
		c, lastUse := order.Key()
		if c == nil || lastUse > a.revision {
			break
		}
		a.meter(rangeWork)
		victims, size = append(victims, c), size.Plus(in.sizeOf(c))
		order.Next()
	}
	return victims, size
}

// largestSizeTimesAge returns the size class that has the next victim below levels.LRU. Each class offers its least
// recently used key. The victim is the one whose size times age is largest, or the smallest of those that tie. The
// size excludes index entries, and age counts revisions.
func (a *applier) largestSizeTimesAge(classes *[sizeClasses]agetree.Cursor) *agetree.Cursor {
	best := &classes[0]
	var bestHigh, bestLow uint64
	for i := range classes {
		if c, lastUse := classes[i].Key(); c != nil {
			// The product needs 128 bits after a revision jump.
			high, low := bits.Mul64(itemBytes(c.Key(), c.Newest()), a.revision+1-lastUse)
			if high > bestHigh || high == bestHigh && low > bestLow {
				best, bestHigh, bestLow = &classes[i], high, low
			}
		}
	}
	return best
}

// victimsOfWrite is victims for a write that needs room. It returns a problem if the write needs too many keys, and
// no keys if all of them are not enough. Choosing a key costs far less than evicting it and undoing that.
func (a *applier) victimsOfWrite(in scope, needed uint64) ([]*keyindex.Chain, *trivetpb.Problem) {
	most := beyond(MaxDeleteKeys, a.ranged)
	if a.budget.light {
		most = min(most, lightWork/victimWork)
	}
	victims, size := a.victims(in, needed, most+1)
	hasMore := uint64(len(victims)) > most
	switch {
	case hasMore && a.budget.light:
		return nil, trivetpb.NewDeferral()
	case hasMore:
		victims, size = victims[:most], size.Minus(in.sizeOf(victims[most]))
	}
	freed := a.chargeFor(size)
	for i := 0; in.entries && a.indexes.count() > 0 && i < len(victims) && freed < needed; i++ {
		freed += a.entryBytesOf(victims[i])
	}
	switch {
	case freed >= needed:
		return victims, nil
	case hasMore:
		return nil, tooManyEvictions()
	case in.ttls && a.Settings.Reserves() && freed+a.reserve(a.totals) >= needed:
		return victims, nil // evicting also lowers the reserve, which raises the limits that follow the store's quota
	}
	return nil, nil
}
