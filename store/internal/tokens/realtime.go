package tokens

import (
	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
	"trivet/store/internal/ledger"
)

// From levels.RealTimeTokens, a token with a TTL has a deadline in Unix time (APIToken.RealMs) in addition to its
// deadline on the replicated clock, and ends at the first of them. As for a key (store/leases_realtime.go), that
// deadline counts from the latest time that a correct clock could show, and is compared with the majority's time.

// Unsettled is the RealMs of a token that was created while the time was unknown, until an entry has a known time.
// It is the end of the year 9999, and must never change.
const Unsettled = 253_402_300_799_999

// Overdue reports whether a token's real-time deadline has passed at a Unix time, which is 0 if it is unknown.
func Overdue(m *trivetpb.APIToken, unixMS uint64) bool {
	return HasRealDeadline(m) && m.RealMs <= unixMS
}

// HasRealDeadline reports whether a token ends at a known Unix time.
func HasRealDeadline(m *trivetpb.APIToken) bool { return m.RealMs != 0 && m.RealMs != Unsettled }

// RemainingMS returns the time until the earlier deadline of a token that has a TTL.
func RemainingMS(m *trivetpb.APIToken, clockMS, unixMS uint64) uint64 {
	left := m.DeadlineMs - min(m.DeadlineMs, clockMS)
	if m.RealMs != 0 {
		left = min(left, m.RealMs-min(m.RealMs, unixMS))
	}
	return left
}

// realDeadline returns the deadline that is ms after latestMS, which is 0 if the time is unknown.
func realDeadline(latestMS, ms uint64) uint64 {
	if latestMS == 0 {
		return Unsettled
	}
	return min(latestMS+ms, Unsettled-1)
}

// heapOf returns the heap for the real-time deadline of a token that has one.
func (t *Table) heapOf(m *trivetpb.APIToken) *ledger.DeadlineHeap {
	if m.RealMs == Unsettled {
		return &t.unsettled
	}
	return &t.real
}

// NextReal returns the earliest RealMs of any token, or ledger.Never if there is none.
func (t *Table) NextReal() uint64 {
	switch {
	case len(t.real.Of) > 0:
		return t.real.Of[0].DeadlineMS
	case t.HasUnsettled():
		return Unsettled
	}
	return ledger.Never
}

// FirstOverdue returns the ID of the token whose real-time deadline passed first, or 0 if none has.
func (t *Table) FirstOverdue(unixMS uint64) uint64 {
	if len(t.real.Of) == 0 || t.real.Of[0].DeadlineMS > unixMS {
		return 0
	}
	return t.real.Of[0].ID
}

// HasUnsettled reports whether any token still needs an entry with a known time.
func (t *Table) HasUnsettled() bool { return len(t.unsettled.Of) > 0 }

// SettleOne gives an unsettled token its real-time deadline. latestMS must be known.
func (t *Table) SettleOne(by *ledger.Origin, latestMS uint64) {
	old, _ := t.byID.Get(t.unsettled.Of[0].ID)
	t.setReal(by, old, t.latestEnd(old, latestMS))
}

// Extend moves a token's real-time deadline to the time that it has left on the replicated clock, unless it is later
// already. It reports whether there is such a token.
func (t *Table) Extend(by *ledger.Origin, id, latestMS uint64) bool {
	old, ok := t.byID.Get(id)
	if !ok || !HasRealDeadline(old.APIToken) {
		return false
	}
	if latestMS != 0 {
		t.setReal(by, old, max(old.RealMs, t.latestEnd(old, latestMS)))
	}
	return true
}

// latestEnd returns the latest Unix time at which a token can be due on the replicated clock, if that keeps running.
func (t *Table) latestEnd(of token, latestMS uint64) uint64 {
	return realDeadline(latestMS, t.st.Remaining(of.DeadlineMs)+1) // +1 for the clock's rounding
}

func (t *Table) setReal(by *ledger.Origin, old token, realMS uint64) {
	m := proto.CloneOf(old.APIToken)
	m.RealMs = realMS
	t.remove(by, old)
	t.add(m)
}

// StartedSince returns the IDs of the tokens whose real-time deadline counts from unixMS or later.
func (t *Set) StartedSince(unixMS uint64) (ids []uint64) {
	for token := range t.All() {
		if HasRealDeadline(token.APIToken) && token.RealMs >= unixMS+token.DeadlineMs-token.CreatedMs {
			ids = append(ids, token.Id)
		}
	}
	return ids
}
