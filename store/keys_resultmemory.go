package store

import (
	"runtime"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
)

// resultItemMemory is the memory that an item of a result takes while it is found and sent. Its key and
// value are not copied.
const resultItemMemory = 192

// fewItems is the largest range limit for which resultItems assumes that the range returns that many items.
// Counting the keys is not worth its cost for so few.
const fewItems = 64

// ResultMemory returns an upper bound on the bytes that Do allocates for the items of op's ranges. The rest
// of a result is proportional to op itself.
func (v *View) ResultMemory(op *trivetpb.Op) int64 {
	v.mustBeOpen()
	defer runtime.KeepAlive(v)
	return resultItems(op, v.keysIn) * resultItemMemory
}

// ResultMemory is [View.ResultMemory] for an operation that is about to be proposed, including the
// previous values of deleted ranges. Every member builds that result. It is an estimate, because the keys
// may change before the operation is applied.
func (s *Store) ResultMemory(op *trivetpb.Op) int64 {
	return resultItems(op, s.keysIn) * resultItemMemory
}

// resultItems returns an upper bound on the number of items in op's result that come from key ranges: those
// read, and the previous items of those deleted.
func resultItems(op *trivetpb.Op, keysIn func(keys *trivetpb.KeyRange, past bool) int64) (items int64) {
	switch op := op.GetOp().(type) {
	case *trivetpb.Op_Range:
		if op.Range.GetCountOnly() {
			return 0
		}
		if items = int64(limitOf(op.Range)); items > fewItems {
			items = min(items, keysIn(op.Range.Range, op.Range.Revision != 0))
		}
	case *trivetpb.Op_Delete:
		if op.Delete.GetPrev() && op.Delete.Range != nil {
			items = keysIn(op.Delete.Range, false)
		}
	case *trivetpb.Op_Txn:
		for _, branch := range [...][]*trivetpb.Op{op.Txn.GetThen(), op.Txn.GetElse()} {
			var sum int64
			for i := 0; i < len(branch) && sum < maxResultItems; i++ {
				sum += resultItems(branch[i], keysIn)
			}
			items = max(items, sum)
		}
	}
	return min(items, maxResultItems)
}

// maxResultItems is the number of items at which a result exceeds MaxResultBytes.
const maxResultItems = MaxResultBytes / resultItemBytes

// keysIn returns the number of keys in a range. If past is set, for a read at an earlier revision, it also
// counts the deleted keys that are still in the tree.
func (r *reading) keysIn(keys *trivetpb.KeyRange, past bool) int64 {
	if past {
		return int64(ranks(r.tree, cast.String(keys.GetStart()), cast.String(keys.GetEnd())))
	}
	return int64(r.count(keys))
}

func (s *Store) keysIn(keys *trivetpb.KeyRange, past bool) int64 {
	s.mu.rLockNow()
	defer s.mu.RUnlock()
	if s.Loading() {
		return maxResultItems
	}
	r := s.state.readingCommitted(nil)
	return r.keysIn(keys, past)
}
