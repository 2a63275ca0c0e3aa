package store

import (
	"sort"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
)

// countWalk is the number of keys counted one by one before switching to ranks, which cost about as much as
// scanning a thousand live keys.
const countWalk = 1024

// rankWalk is the number of deleted keys skipped before switching to ranks. It is also the fixed part of every
// count's charge.
const rankWalk = 256

// count returns the number of live keys in the range at the revision. The result is invalid if the budget is
// exhausted, which the caller must check.
//
// Every page of a range reports the count of the whole range, so counting by scan would make listing n keys in
// pages of p visit n²/2p keys. Above countWalk, the count is computed from ranks instead: the keys in the tree,
// minus the tombstones, corrected for the changes after the revision (+1 for a deletion, -1 for a creation). An
// operation that requests a revision (reading.past) always counts by scan.
//
// The choice of method depends on how many tombstones remain in the tree, which differs between members. The
// charge therefore depends only on the result.
func (r *reading) count(keys *trivetpb.KeyRange) uint64 {
	var n uint64
	if r.past {
		r.scan(keys, false, func(*keyindex.Chain, *keyindex.Version) bool { n++; return true })
		return n
	}
	missing, few := 0, true
	r.walk(keys, func(c *keyindex.Chain) bool {
		if r.at(c) != nil {
			n++
		} else {
			missing++
		}
		few = n <= countWalk && missing <= rankWalk
		return few
	})
	if !few {
		if newer := uint64(r.newer.n); newer > 0 && !r.budget.walk(newer) { // only a View has newer changes
			return 0
		}
		n = r.countByRank(keys)
	}
	r.budget.walk(min(n, countWalk) + rankWalk)
	return n
}

func (r *reading) countByRank(keys *trivetpb.KeyRange) uint64 {
	start, end := cast.String(keys.GetStart()), cast.String(keys.GetEnd())
	total := ranks(r.tree, start, end) - ranks(r.tombstones, start, end)
	for i := range r.newer.n {
		c := r.newer.at(i)
		if key := c.chain.Key(); key < start || (end != "" && key >= end) {
			continue
		}
		switch {
		case !c.v.Live():
			total++
		case c.v.Number() == 1:
			total--
		}
	}
	return uint64(total)
}

// ranked is an ordered set with access by rank.
type ranked interface {
	Len() int
	KeyAt(i int) string
}

// ranks returns the number of keys of a tree in [start, end).
func ranks(t ranked, start, end string) int {
	to := t.Len()
	if end != "" {
		to = rankIn(t, end)
	}
	return max(0, to-rankIn(t, start))
}

// rankIn returns the number of keys of a tree that are less than key.
func rankIn(t ranked, key string) int {
	return sort.Search(t.Len(), func(i int) bool { return t.KeyAt(i) >= key })
}
