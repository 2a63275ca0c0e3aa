package tokens

import (
	"slices"

	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/ledger"
	"trivet/store/internal/statehash"
)

// Audit recomputes the table's derived data, and records its deadlines and every difference.
func (t *Table) Audit(a *ledger.Audit) {
	real := 0
	btrees.Of(t.byID.Map).Scan(func(id uint64, one token) bool {
		a.Equal("the key of a token", id, one.Id)
		a.Equal("whether a token is scheduled to expire", one.due != nil, one.DeadlineMs != 0)
		if one.due != nil {
			a.Dues[one.due] = one.DeadlineMs
		}
		if one.RealMs != 0 {
			real++
			a.Expect(slices.Contains(t.heapOf(one.APIToken).Of, one.realDue) && one.realDue.DeadlineMS == one.RealMs, "a token's real-time deadline is not scheduled")
		}
		return true
	})
	a.Equal("the number of the tokens' real-time deadlines", len(t.real.Of)+len(t.unsettled.Of), real)
	a.Expect(t.ever || t.Len() == 0, "there are tokens, although the cluster has never had one")
	a.Expect(btrees.FrozenIsCurrent(&t.byID), "the frozen copy of the tokens is outdated")
	a.Equal("the hash of the tokens", t.Hash(), (&Set{t.byID.Map, t.ever}).Rehash())
}

// Rehash computes the tokens' part of the state hash from scratch.
func (t *Set) Rehash() uint64 {
	sum := cast.Bit(t.ever) * statehash.Mix(statehash.HadTokens)
	for one := range t.All() {
		sum += token{Token: one}.hash()
	}
	return sum
}
