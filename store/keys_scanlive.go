package store

import (
	"sort"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
)

// scanLive is like a forward scan, but jumps over long runs of deleted keys by rank. As with count, the tombstones
// that remain in the tree differ between members, so the charge depends only on the live keys.
func (r *reading) scanLive(keys *trivetpb.KeyRange, visit func(c *keyindex.Chain, v *keyindex.Version) bool) {
	if r.newer.n > 0 { // only in a View of an earlier revision, where a tombstone may hide a live version
		r.scan(keys, false, visit)
		return
	}
	r.budget.charge(rankWalk)
	start, end := cast.String(keys.GetStart()), cast.String(keys.GetEnd())
	for jumped := true; jumped; {
		jumped = false
		skipped := 0
		r.tree.Ascend(start, func(c *keyindex.Chain) bool {
			if end != "" && c.Key() >= end {
				return false
			}
			if v := r.at(c); v != nil {
				skipped = 0
				return r.budget.walk(1) && visit(c, v)
			}
			if skipped++; skipped < rankWalk {
				return true
			}
			start, jumped = r.liveKeyAfter(c.Key())
			return false
		})
	}
}

// liveKeyAfter returns the first live key after a deleted one. ok is false if there is none. The tombstones are a
// subset of the tree, so from the deleted key on, the two agree exactly up to that live key.
func (r *reading) liveKeyAfter(deleted string) (key string, ok bool) {
	i, j := rankIn(r.tree, deleted), rankIn(r.tombstones, deleted)
	i += sort.Search(r.tombstones.Len()-j, func(n int) bool { return r.tree.KeyAt(i+n) != r.tombstones.KeyAt(j+n) })
	if i == r.tree.Len() {
		return "", false
	}
	return r.tree.KeyAt(i), true
}
