package client

import (
	"math"

	"trivet/internal/trivetpb"
)

// Sorting and filtering options for OpRange.

// SortByVersion sorts the results of OpRange by version instead of by key. Like the other SortBy
// options, it sorts in ascending order unless Reverse is given, breaks ties by key, and takes
// effect before Limit.
func SortByVersion() SelectOption        { return sortBy(trivetpb.RangeOp_VERSION) }
func SortByCreateRevision() SelectOption { return sortBy(trivetpb.RangeOp_CREATE_REVISION) }
func SortByModRevision() SelectOption    { return sortBy(trivetpb.RangeOp_MOD_REVISION) }
func SortByValue() SelectOption          { return sortBy(trivetpb.RangeOp_VALUE) }

func sortBy(sort trivetpb.RangeOp_Sort) SelectOption {
	return selecting(func(s *selection) { s.sort = sort })
}

// MinModRevision sets an inclusive lower bound on the ModRevision of the items that OpRange
// returns. Revision bounds do not affect RangeResult.Count.
func MinModRevision(revision uint64) SelectOption {
	return selecting(func(s *selection) { s.minMod = revision })
}

// MaxModRevision sets an inclusive upper bound on the ModRevision of the items that OpRange
// returns. The bound must be at least 1.
func MaxModRevision(revision uint64) SelectOption {
	return selecting(func(s *selection) { s.maxMod, s.hasMaxMod = revision, true })
}

// MinCreateRevision is like MinModRevision but filters by CreateRevision.
func MinCreateRevision(revision uint64) SelectOption {
	return selecting(func(s *selection) { s.minCreate = revision })
}

// MaxCreateRevision is like MaxModRevision but filters by CreateRevision.
func MaxCreateRevision(revision uint64) SelectOption {
	return selecting(func(s *selection) { s.maxCreate, s.hasMaxCreate = revision, true })
}

// NoLimit makes OpRange return all items in the range. The transaction fails with [ErrTooLarge] if
// its results exceed 8 MiB in total.
func NoLimit() SelectOption {
	return SelectOption{func(p *params) { p.limit, p.hasLimit, p.noLimit = 0, false, true }}
}

// selection holds the sort order and revision bounds of an OpRange. The zero value selects all items in key
// order.
type selection struct {
	sort                    trivetpb.RangeOp_Sort
	minMod, maxMod          uint64
	minCreate, maxCreate    uint64
	hasMaxMod, hasMaxCreate bool
}

func selecting(change func(*selection)) SelectOption {
	return SelectOption{func(p *params) {
		if p.selection == nil {
			p.selection = &selection{}
		}
		change(p.selection)
	}}
}

// selected returns the sort order and revision bounds, or the zero selection if none were given.
func (p *params) selected() selection {
	if p.selection == nil {
		return selection{}
	}
	return *p.selection
}

// checkRange rejects OpRange options that are invalid or can match no item.
func (p *params) checkRange(call string) *Error {
	s := p.selected()
	switch {
	case p.hasRevision && p.revision == 0:
		return refusal(call, trivetpb.Code_BAD_REQUEST, "AtRevision requires a revision of at least 1")
	case s.hasMaxMod && s.maxMod == 0, s.hasMaxCreate && s.maxCreate == 0:
		return refusal(call, trivetpb.Code_BAD_REQUEST, "MaxModRevision and MaxCreateRevision require a revision of at least 1")
	case s.hasMaxMod && s.minMod > s.maxMod:
		return refusal(call, trivetpb.Code_BAD_REQUEST, "MinModRevision is greater than MaxModRevision")
	case s.hasMaxCreate && s.minCreate > s.maxCreate:
		return refusal(call, trivetpb.Code_BAD_REQUEST, "MinCreateRevision is greater than MaxCreateRevision")
	}
	return p.checkLimit(call)
}

// rangeProto returns the message of an OpRange or OpCount.
func (op *Op) rangeProto() *trivetpb.RangeOp {
	s := op.selected()
	return &trivetpb.RangeOp{
		Range: op.keys.proto(), Limit: uint32(min(op.limit, math.MaxInt32)), All: op.noLimit,
		KeysOnly: op.keysOnly, CountOnly: op.kind == opCount,
		Revision: op.revision, Sort: s.sort, Descending: op.reverse,
		MinModRevision: s.minMod, MaxModRevision: s.maxMod, MinCreateRevision: s.minCreate, MaxCreateRevision: s.maxCreate,
	}
}
