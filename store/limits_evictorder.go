package store

import (
	"math/bits"

	"trivet/internal/trivetpb"
	"trivet/store/internal/agetree"
	"trivet/store/internal/keyindex"
)

// victims returns the next keys to evict in a scope, in order, and their size. It stops once they hold the needed
// bytes without their index entries, or at the given number of keys. It changes nothing.
//
// Each size class offers its least recently used key. The victim is the one whose size times age is largest, or the
// smallest of those that tie. Age counts revisions, so the keys that the command has written have none, and stay.
func (a *applier) victims(in scope, needed, most uint64) (victims []*keyindex.Chain, size agetree.Size) {
	var classes [sizeClasses]agetree.Cursor
	for i := range classes {
		classes[i] = a.limits.evictables.classes[i].ByAge(in.ranges)
	}
	a.meter(uint64(len(in.ranges)) * rangeWork)
	for a.chargeFor(size) < needed && uint64(len(victims)) < most {
		var best *agetree.Cursor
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
		if best == nil {
			break
		}
		a.meter(rangeWork)
		c, _ := best.Key()
		victims, size = append(victims, c), size.Plus(in.sizeOf(c))
		best.Next()
	}
	return victims, size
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
