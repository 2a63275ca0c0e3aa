package store

import (
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
)

// delete deletes a key, or a range in key order. Deleting a missing key succeeds and changes nothing.
func (a *applier) delete(op *trivetpb.DeleteOp, result *trivetpb.Result) *trivetpb.Problem {
	out := &trivetpb.DeleteResult{}
	result.Result = &trivetpb.Result_Delete{Delete: out}
	if op.Range != nil {
		return a.deleteRange(op, out)
	}
	key := cast.String(op.Key)
	c := a.keys.table.Find(key)
	old := a.keys.stepped.head(key, c)
	if p := checkPrecondition(op.Precondition, old); p != nil {
		return p
	}
	if !old.Live() {
		return nil
	}
	return a.deleteOne(op, out, retainedKey(key, c), c, old)
}

func (a *applier) deleteOne(op *trivetpb.DeleteOp, out *trivetpb.DeleteResult, key string, c *keyindex.Chain, old *keyindex.Version) *trivetpb.Problem {
	if p := a.writable(key, c); p != nil {
		return p
	}
	a.eraseStep(key, c, old)
	out.Deleted++
	if !op.Prev {
		return nil
	}
	if p := a.budget.item(key, old); p != nil {
		return p
	}
	item := &trivetpb.Item{}
	old.Fill(item, key)
	out.Prev = append(out.Prev, item)
	return nil
}

// deleteRange alternates between collecting and deleting batches of keys. The tree must not change during a
// scan, and collecting a whole range could take too much memory.
func (a *applier) deleteRange(op *trivetpb.DeleteOp, out *trivetpb.DeleteResult) *trivetpb.Problem {
	const step = 1024
	r := a.reading()
	// Count first, so that a range that is rejected, or holds only tombstones, costs almost nothing.
	left := r.count(op.Range)
	a.ranged += left
	if a.ranged > MaxDeleteKeys {
		p := trivetpb.Problemf(trivetpb.Code_TOO_LARGE,
			"ranges of %d keys are to be deleted at once, and may have %d: delete them in parts, a command each", a.ranged, MaxDeleteKeys)
		p.Limit = MaxDeleteKeys
		return p
	}
	if p := a.budget.afford(left * keyWork); p != nil {
		return p
	}
	rest := trivetpb.KeyRange{Start: op.Range.Start, End: op.Range.End}
	found := make([]hit, 0, 16)
	for left > 0 {
		found = found[:0]
		r.scan(&rest, false, func(c *keyindex.Chain, v *keyindex.Version) bool {
			found = append(found, hit{c, v})
			return len(found) < step && uint64(len(found)) < left
		})
		for _, h := range found {
			if p := a.limitArrayEntries(h.chain); p != nil {
				return p
			}
			if p := a.deleteOne(op, out, h.chain.Key(), h.chain, h.v); p != nil {
				return p
			}
		}
		if p := a.budget.checkExhausted(); p != nil {
			return p
		}
		left -= uint64(len(found))
		// Resume after the last key, to avoid rescanning the new tombstones.
		last := found[len(found)-1].chain.Key()
		rest.Start = append(append(make([]byte, 0, len(last)+1), last...), 0)
	}
	return nil
}
