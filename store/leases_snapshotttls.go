package store

import (
	"slices"

	"trivet/store/internal/cast"
)

// ttlSummary is what verification keeps of a per-key lease. Every key may have one, and whole leases would
// amount to most of a second state.
type ttlSummary struct {
	unixMS uint64 // the deadline in Unix time, or 0 if there is none
	keys   uint32
	delay  bool
	real   bool
}

// ttlSummaries holds a ttlSummary for each per-key lease, by ascending ID. It uses blocks, because a growing
// slice would allocate five times its size.
type ttlSummaries struct {
	blocks   []*ttlBlock
	firstIDs []uint64 // the first lease ID of each block
	n        int
}

const ttlBlockLen = 256

// ttlBlock stores the IDs separately from the summaries, so that a search touches few cache lines.
type ttlBlock struct {
	ids [ttlBlockLen]uint64
	of  [ttlBlockLen]ttlSummary
}

func (t *ttlSummaries) add(id uint64, ttl ttlSummary) {
	at := t.n % ttlBlockLen
	if at == 0 {
		t.blocks, t.firstIDs = append(t.blocks, new(ttlBlock)), append(t.firstIDs, id)
	}
	b := t.blocks[len(t.blocks)-1]
	b.ids[at], b.of[at] = id, ttl
	t.n++
}

// find returns the summary of a lease, or nil.
func (t *ttlSummaries) find(id uint64) *ttlSummary {
	i, first := slices.BinarySearch(t.firstIDs, id)
	if !first {
		i--
	}
	if i < 0 {
		return nil
	}
	b := t.blocks[i]
	if at, ok := slices.BinarySearch(b.ids[:min(ttlBlockLen, t.n-i*ttlBlockLen)], id); ok {
		return &b.of[at]
	}
	return nil
}

func (t *ttlSummaries) all(yield func(uint64, ttlSummary) bool) {
	for i := range t.n {
		if b := t.blocks[i/ttlBlockLen]; !yield(b.ids[i%ttlBlockLen], b.of[i%ttlBlockLen]) {
			return
		}
	}
}

// addTTL counts a per-key lease as addLease does, but keeps only its summary.
func (in *nonKeyReader) addTTL(id uint64, l lease) {
	in.rest.countLease(&l, 1)
	in.rest.totals.rest += l.hash(id)
	in.ttls.add(id, ttlSummary{unixMS: l.deadlineMS*cast.Bit(l.dated) + l.realMS, delay: l.delay, real: l.real()})
}

func (in *nonKeyReader) hasLease(id uint64) bool {
	_, ok := in.rest.leases.byID.Get(id)
	return ok || in.ttls.find(id) != nil
}

func (in *nonKeyReader) leaseCount() int { return in.rest.leases.byID.Len() + in.ttls.n }
