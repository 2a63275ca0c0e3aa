package store

import (
	"bytes"
	"cmp"
	"slices"

	"trivet/internal/trivetpb"
	"trivet/store/internal/keyindex"
)

// PlainRange reports whether the range uses no level 6 feature: it reads the current revision in ascending key
// order, with a limit and without revision filters.
func PlainRange(op *trivetpb.RangeOp) bool {
	return op.Revision == 0 && !op.All && !filtered(op) && inOrder(op)
}

// filtered reports whether the range filters items by their revisions.
func filtered(op *trivetpb.RangeOp) bool {
	return op.MinModRevision|op.MaxModRevision|op.MinCreateRevision|op.MaxCreateRevision != 0
}

// inOrder reports whether the range is in ascending key order.
func inOrder(op *trivetpb.RangeOp) bool {
	return op.Sort == trivetpb.RangeOp_KEY && !op.Descending
}

// rangeOp executes a range operation.
func (r *reading) rangeOp(result *trivetpb.Result, op *trivetpb.RangeOp) *trivetpb.Problem {
	if op.Revision != 0 {
		if p := retained(op.Revision, r.oldest, r.present); p != nil {
			return p
		}
		at := *r
		at.revision, at.newer, at.past = op.Revision, changeList{}, true
		r = &at
	}
	out := &trivetpb.RangeResult{}
	result.Result = &trivetpb.Result_Range{Range: out}
	if op.CountOnly {
		out.Count = r.count(op.Range)
		return r.budget.checkExhausted()
	}
	var found []hit
	var problem *trivetpb.Problem
	if op.Sort == trivetpb.RangeOp_KEY {
		found, problem = r.byKey(op, out)
	} else {
		found, problem = r.sorted(op, out)
	}
	if problem != nil {
		return problem
	}
	slab := make([]trivetpb.Item, len(found))
	out.Items = make([]*trivetpb.Item, len(found))
	for i, h := range found {
		h.v.Fill(&slab[i], h.chain.Key())
		if op.KeysOnly {
			slab[i].Value = nil
		}
		out.Items[i] = &slab[i]
	}
	if out.More {
		out.Count = r.count(op.Range)
	}
	return r.budget.checkExhausted()
}

// limitOf returns the maximum number of items in the range's result.
func limitOf(op *trivetpb.RangeOp) int {
	switch {
	case op.All: // bounded only by MaxResultBytes
		return maxResultItems
	case op.Limit == 0:
		return DefaultRangeItems
	}
	return int(op.Limit)
}

// byKey returns the items in key order. The count in out is complete unless More is set.
func (r *reading) byKey(op *trivetpb.RangeOp, out *trivetpb.RangeResult) ([]hit, *trivetpb.Problem) {
	var problem *trivetpb.Problem
	limit, found := limitOf(op), make([]hit, 0, 16)
	r.scan(op.Range, op.Descending, func(c *keyindex.Chain, v *keyindex.Version) bool {
		if !within(op, v) {
			out.Count++
			return true
		}
		if len(found) == limit {
			out.More = true
			return false
		}
		out.Count++
		problem = r.spend(op, c, v)
		found = append(found, hit{c, v})
		return problem == nil
	})
	if problem == nil {
		problem = r.budget.checkExhausted()
	}
	return found, problem
}

// sorted is like byKey for the other sort orders. It visits every item, but holds at most twice the limit at a
// time.
func (r *reading) sorted(op *trivetpb.RangeOp, out *trivetpb.RangeResult) ([]hit, *trivetpb.Problem) {
	limit, found := limitOf(op), make([]hit, 0, 16)
	cut := func() {
		slices.SortStableFunc(found, func(a, b hit) int { return compareBy(op, a.v, b.v) })
		if len(found) > limit {
			out.More = true
			clear(found[limit:])
			found = found[:limit]
		}
	}
	r.scan(op.Range, false, func(c *keyindex.Chain, v *keyindex.Version) bool {
		out.Count++
		if !within(op, v) {
			return true
		}
		if found = append(found, hit{c, v}); len(found) >= 2*limit {
			cut()
		}
		if op.Sort == trivetpb.RangeOp_VALUE {
			r.budget.walk(uint64(v.ValueLen()) / sortedAsKey) // the value is compared many times
		}
		return r.budget.walk(1) // the charge for sorting the item
	})
	if p := r.budget.checkExhausted(); p != nil {
		return nil, p
	}
	cut()
	for _, h := range found {
		if p := r.spend(op, h.chain, h.v); p != nil {
			return nil, p
		}
	}
	return found, nil
}

// spend charges the budget for an item of the result.
func (r *reading) spend(op *trivetpb.RangeOp, c *keyindex.Chain, v *keyindex.Version) *trivetpb.Problem {
	if op.KeysOnly {
		return r.budget.spend(c.Key(), 0)
	}
	return r.budget.item(c.Key(), v)
}

// sortedAsKey is the number of value bytes whose sorting costs as much as visiting one key.
const sortedAsKey = comparedAsKey / 16

// within reports whether the item passes the range's revision filters.
func within(op *trivetpb.RangeOp, v *keyindex.Version) bool {
	if !filtered(op) {
		return true
	}
	return v.Mod >= op.MinModRevision && (op.MaxModRevision == 0 || v.Mod <= op.MaxModRevision) &&
		v.Create() >= op.MinCreateRevision && (op.MaxCreateRevision == 0 || v.Create() <= op.MaxCreateRevision)
}

// compareBy compares two items in the range's sort order.
func compareBy(op *trivetpb.RangeOp, a, b *keyindex.Version) int {
	if op.Descending {
		a, b = b, a
	}
	switch op.Sort {
	case trivetpb.RangeOp_VERSION:
		return cmp.Compare(a.Number(), b.Number())
	case trivetpb.RangeOp_CREATE_REVISION:
		return cmp.Compare(a.Create(), b.Create())
	case trivetpb.RangeOp_MOD_REVISION:
		return cmp.Compare(a.Mod, b.Mod)
	case trivetpb.RangeOp_VALUE:
		return bytes.Compare(a.Bytes(), b.Bytes())
	}
	return 0 // not reached: byKey handles the sort by key
}
