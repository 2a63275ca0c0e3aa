package store

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"trivet/internal/trivetpb"
)

// The model evicts by sorting all keys. It has no prefix quotas, which TestEvictionMatchesItsRulesUnderPrefixQuotas covers.

func sizeOfItem(i Item) uint64 { return uint64(len(i.Key)+len(i.Value)) + itemOverheadBytes }

func evictableBytesOf(state map[string]Item) (n uint64) {
	for _, i := range state {
		n += sizeOfItem(i) * bit(i.Evictable)
	}
	return n
}

// modelEvict deletes evictable keys that match and are not newer than revision, until it has freed enough. It
// returns the freed bytes.
func modelEvict(state map[string]Item, match func(key string) bool, revision, needed uint64) (freed uint64) {
	class := func(i Item) int { return int(math.Log2(float64(sizeOfItem(i)))) / 2 }
	for freed < needed {
		held := map[int]uint64{}
		var old []Item
		for _, i := range state {
			if i.Evictable && match(i.Key) {
				if held[class(i)] += sizeOfItem(i); i.ModRevision <= revision {
					old = append(old, i)
				}
			}
		}
		if len(old) == 0 {
			break
		}
		victim := slices.MinFunc(old, func(a, b Item) int {
			return cmp.Or(cmp.Compare(held[class(b)], held[class(a)]), cmp.Compare(class(a), class(b)), cmp.Compare(a.ModRevision, b.ModRevision), cmp.Compare(a.Key, b.Key))
		})
		delete(state, victim.Key)
		freed += sizeOfItem(victim)
	}
	return freed
}

func anyKey(string) bool { return true }

// fit evicts for a command that has turned the present state into after, and returns a problem if the result does
// not fit.
func (m *model) fit(after map[string]Item) *trivetpb.Problem {
	quota := m.settings.QuotaBytes
	fits := func(size func(map[string]Item) uint64, limit uint64) bool {
		needed := beyond(size(after), max(limit, size(m.present())))
		return modelEvict(after, anyKey, m.revision, needed) >= needed
	}
	switch {
	case quota == 0:
	case !fits(evictableBytesOf, quota/4):
		return &trivetpb.Problem{Code: trivetpb.Code_QUOTA_EXCEEDED, Limit: quota / 4}
	case !fits(bytesOf, quota):
		return &trivetpb.Problem{Code: trivetpb.Code_QUOTA_EXCEEDED}
	}
	return nil
}

// excess returns what the next Expire has to evict.
func (m *model) excess() uint64 {
	quota, evictable := m.settings.QuotaBytes, evictableBytesOf(m.present())
	if quota == 0 || evictable == 0 {
		return 0
	}
	return cmp.Or(beyond(evictable, quota/4), beyond(bytesOf(m.present()), quota))
}

func (m *model) evictExcess() {
	work := &modelWork{state: maps.Clone(m.present()), rest: m.rest}
	if modelEvict(work.state, anyKey, m.revision, m.excess()) > 0 {
		work.endOrphans()
		m.commit(work.state)
	}
}

func modelMarks(op *trivetpb.Op) bool {
	return slices.ContainsFunc(leaves(op), func(op *trivetpb.Op) bool { return op.GetPut().GetEvictable() })
}
