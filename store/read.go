package store

import (
	"trivet/store/internal/keyindex"
	"trivet/trivetpb"
)

// reading reads a tree as of a revision. Views use it, and the operations of a command that is
// being applied.
type reading struct {
	tree       keyindex.Tree
	tombstones *keySet
	// table is nil in a View, because it has only the present keys.
	table *keyindex.Table
	// writer is the state that the current command is applied to; nil in a View.
	writer *state
	// revision is the revision to read at; newer versions are skipped.
	revision uint64
	// present and oldest are the last and the first revision that an operation may name.
	present, oldest uint64
	// past is set for an operation that has named a revision. It has no newer, and counts one by one.
	past bool
	// newer has the changes after revision that the trees contain, oldest first.
	newer changeList
	// budget is that of the command or read; nil if there is no limit.
	budget *budget
}

// hit is a version with its chain.
type hit struct {
	chain *keyindex.Chain
	v     *keyindex.Version
}

// at returns the live version that a key had at the revision, nil if it did not exist.
func (r *reading) at(c *keyindex.Chain) *keyindex.Version {
	v := c.At(r.revision)
	if r.past { // a reading at the present passes no version
		r.budget.walk(c.Newer(r.revision))
	}
	if v.Live() {
		return v
	}
	return nil
}

func (r *reading) get(key string) *keyindex.Version {
	if r.table != nil {
		return r.at(r.table.Find(key))
	}
	return r.at(r.tree.Find(key))
}

// walk calls visit for all chains in the range, in byte order.
func (r *reading) walk(keys *trivetpb.KeyRange, visit func(c *keyindex.Chain) bool) {
	end := keyString(keys.GetEnd())
	r.tree.Ascend(keyString(keys.GetStart()), func(c *keyindex.Chain) bool {
		return (end == "" || c.Key() < end) && visit(c)
	})
}

// charge charges the budget for looking at a chain, and returns false if that is too much. A
// command pays for keys that exist, and for those deleted after the compact revision from before its entry, which every
// member has in its tree. Other deleted keys are free, because their number differs between
// members: one with an open View has more of them, one that was restored from a snapshot has none.
func (r *reading) charge(c *keyindex.Chain) bool {
	if r.writer != nil {
		if v := c.Newest(); !v.Live() && v.Mod <= r.writer.sweptTo {
			r.budget.stale++
			return true
		}
	}
	return r.budget.walk(1)
}

// staleWalk is how many chains can be passed in the time that it takes to drop one.
const staleWalk = 8

// sweepPassed drops some of the chains that the command has passed for free. It takes about as long as
// passing them did. So later ranges of the same command do not meet them again and again.
func (r *reading) sweepPassed() {
	if r.writer != nil && r.budget.stale >= staleWalk {
		r.writer.sweep(r.budget.stale / staleWalk)
		r.budget.stale = 0
	}
}

// scan calls visit for the live keys in the range, in byte order or in reverse, until visit returns
// false or the budget is used up. The caller must check for the latter. A nil range is for all
// keys. The tree must not change meanwhile.
func (r *reading) scan(keys *trivetpb.KeyRange, reverse bool, visit func(c *keyindex.Chain, v *keyindex.Version) bool) {
	defer r.sweepPassed()
	if !reverse {
		r.walk(keys, func(c *keyindex.Chain) bool {
			if !r.charge(c) {
				return false
			}
			v := r.at(c)
			return v == nil || visit(c, v)
		})
		return
	}
	start, end := keyString(keys.GetStart()), keyString(keys.GetEnd())
	down := func(c *keyindex.Chain) bool {
		key := c.Key()
		if key < start {
			return false
		}
		if end != "" && key >= end { // the end itself, where Descend begins
			return true
		}
		if !r.charge(c) {
			return false
		}
		v := r.at(c)
		return v == nil || visit(c, v)
	}
	if end == "" {
		r.tree.Reverse(down)
	} else {
		r.tree.Descend(end, down)
	}
}

// scanAhead is scan in byte order, for a visit that does much work with each item.
func (r *reading) scanAhead(keys *trivetpb.KeyRange, visit func(c *keyindex.Chain, v *keyindex.Version) bool) {
	var a lookahead
	r.walk(keys, func(c *keyindex.Chain) bool { return !a.add(c) || a.visit(r.at, visit) })
	a.visit(r.at, visit)
}

// lookaheadKeys is how many keys are looked up before the first of them is visited.
const lookaheadKeys = 16

// lookahead is the next few chains of a scan, whose versions are looked up together before any of them
// is visited. Keys and versions are spread over the memory. Looked up together, the processor waits
// for several loads at the same time, instead of for each one after the work on the previous item.
// The price is that some are looked up and not visited.
type lookahead struct {
	found [lookaheadKeys]hit
	n     int
}

// add adds a chain, and returns true if the chains should be visited now.
func (a *lookahead) add(c *keyindex.Chain) (full bool) {
	a.found[a.n].chain = c
	a.n++
	return a.n == len(a.found)
}

// visit visits those chains for which at returns a version, until visit returns false; then it
// returns false too. Afterwards the list is empty.
func (a *lookahead) visit(at func(*keyindex.Chain) *keyindex.Version, visit func(c *keyindex.Chain, v *keyindex.Version) bool) bool {
	found := a.found[:a.n]
	a.n = 0
	for i := range found {
		found[i].v = at(found[i].chain)
	}
	for i := range found {
		if v := found[i].v; v != nil && !visit(found[i].chain, v) {
			return false
		}
	}
	return true
}

// op answers an operation that only reads, except for the result's revision. The operation must
// have been checked. It is passed as the oneof because that is what the callers have.
func (r *reading) op(result *trivetpb.Result, op any) *trivetpb.Problem {
	switch op := op.(type) {
	case *trivetpb.Op_Get:
		out := &trivetpb.GetResult{}
		result.Result = &trivetpb.Result_Get{Get: out}
		key := keyString(op.Get.Key)
		v := r.get(key)
		if v == nil {
			return nil
		}
		out.Item = &trivetpb.Item{}
		// This needs a copy: in a View, the operation belongs to the caller.
		v.Fill(out.Item, string(op.Get.Key))
		return r.budget.item(key, v)
	case *trivetpb.Op_Range:
		return r.rangeOp(result, op.Range)
	case *trivetpb.Op_Txn:
		return r.txn(result, op.Txn)
	}
	return problemf(trivetpb.Code_BAD_REQUEST, "the operation is not read-only")
}
