package store

import (
	"cmp"
	"slices"
)

// ttlSummary is what verification keeps of a key's own lease. Every key may have one, and whole leases would
// amount to most of a second state.
type ttlSummary struct {
	id     uint64
	unixMS uint64 // the deadline if it is dated, or else 0
	keys   uint32
	delay  bool
}

// addTTL counts an own lease as addLease does, but keeps only its summary.
func (in *restReader) addTTL(id uint64, l lease) {
	in.rest.countLease(&l, 1)
	in.rest.totals.rest += l.hash(id)
	in.ttls = append(in.ttls, ttlSummary{id: id, unixMS: l.deadlineMS * bit(l.dated), delay: l.delay})
}

// findTTL returns the summary of a lease, or nil.
func (in *restReader) findTTL(id uint64) *ttlSummary {
	if i, ok := slices.BinarySearchFunc(in.ttls, id, func(t ttlSummary, id uint64) int { return cmp.Compare(t.id, id) }); ok {
		return &in.ttls[i]
	}
	return nil
}

// findLease returns a lease that was read. Of a summarized one, it returns only that it is a key's own.
func (in *restReader) findLease(id uint64) (lease, bool) {
	if in.findTTL(id) != nil {
		return lease{own: true}, true
	}
	return in.rest.leases.get(id)
}

func (in *restReader) leaseCount() int { return in.rest.leases.len() + len(in.ttls) }
