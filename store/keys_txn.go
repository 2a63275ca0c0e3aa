package store

import (
	"bytes"
	"cmp"
	"fmt"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/conditions"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/levels"
)

// txn evaluates the comparisons, and then executes one branch. If an operation fails, the txn fails with its
// problem, and applier.command undoes the earlier ones.
func (a *applier) txn(op *trivetpb.TxnOp, result *trivetpb.Result) *trivetpb.Problem {
	r := a.reading()
	var few [4]bool
	path := r.decide(op, few[:0])
	if p := a.budget.checkExhausted(); p != nil {
		return p
	}
	if a.Settings.Level >= levels.Cancel {
		a.queues.beginTxn(op, path)
	}
	if a.Settings.Level >= levels.Steps {
		a.keys.stepped.plan(op, path)
	}
	p := a.branch(op, &path, result)
	a.endSteps()
	a.queues.endTxn()
	return p
}

// branch executes the branch that the next element of path selects.
func (a *applier) branch(op *trivetpb.TxnOp, path *[]bool, result *trivetpb.Result) *trivetpb.Problem {
	succeeded := next(path)
	ops, results := a.memory.txns.next(a.left).of(op, succeeded, result)
	a.left = max(a.left, len(ops))
	for i, o := range ops {
		var p *trivetpb.Problem
		if inner := o.GetTxn(); inner != nil {
			p = a.branch(inner, path, results[i])
			results[i].Revision = a.seen()
		} else if len(a.keys.stepped) > 0 {
			p = a.step(o, results[i])
		} else {
			p = a.op(o, results[i])
		}
		if p != nil {
			return inBranch(p, succeeded, i, o)
		}
	}
	return nil
}

// txn executes a read-only txn.
func (r *reading) txn(result *trivetpb.Result, op *trivetpb.TxnOp) *trivetpb.Problem {
	var few [4]bool
	path := r.decide(op, few[:0])
	if p := r.budget.checkExhausted(); p != nil {
		return p
	}
	return r.branch(op, &path, result)
}

func (r *reading) branch(op *trivetpb.TxnOp, path *[]bool, result *trivetpb.Result) *trivetpb.Problem {
	succeeded := next(path)
	ops, results := new(txnMessages).of(op, succeeded, result)
	for i, o := range ops {
		var p *trivetpb.Problem
		if inner := o.GetTxn(); inner != nil {
			p = r.branch(inner, path, results[i])
		} else {
			p = r.op(results[i], o.Op)
		}
		if p != nil {
			return inBranch(p, succeeded, i, o)
		}
		results[i].Revision = r.revision
	}
	return nil
}

// decide evaluates the comparisons of a txn and its nested txns before any operation runs, so that all see the
// state before the command. It appends to path the outcome for each txn that will run, in execution order. The
// path is invalid if the budget is exhausted, which the caller must check.
func (r *reading) decide(op *trivetpb.TxnOp, path []bool) []bool {
	ops, succeeded := op.Else, r.compare(op.If)
	if succeeded {
		ops = op.Then
	}
	path = append(path, succeeded)
	for _, o := range ops {
		if inner := o.GetTxn(); inner != nil {
			path = r.decide(inner, path)
		}
	}
	return path
}

// next pops the first outcome from path.
func next(path *[]bool) bool {
	first := (*path)[0]
	*path = (*path)[1:]
	return first
}

// of stores out in result as the txn's result. It returns the operations of the chosen branch, and an empty
// result for each.
func (out *txnMessages) of(op *trivetpb.TxnOp, succeeded bool, result *trivetpb.Result) ([]*trivetpb.Op, []*trivetpb.Result) {
	ops := op.Else
	if succeeded {
		ops = op.Then
	}
	slab, results := out.slab[:], out.results[:]
	if len(ops) > len(slab) {
		slab, results = make([]trivetpb.Result, len(ops)), make([]*trivetpb.Result, len(ops))
	}
	slab, results = slab[:len(ops)], results[:len(ops)]
	for i := range slab {
		results[i] = &slab[i]
	}
	out.txn.Succeeded, out.txn.Results = succeeded, results
	out.oneof.Txn = &out.txn
	result.Result = &out.oneof
	return ops, results
}

// inBranch annotates a problem with the position of the failed operation in its txn.
func inBranch(p *trivetpb.Problem, succeeded bool, i int, op *trivetpb.Op) *trivetpb.Problem {
	p.Detail = fmt.Sprintf("%s[%d]: %s", branchName(succeeded), i, p.Detail)
	return p.Locate(branchName(succeeded), i, op.Key())
}

func branchName(succeeded bool) string {
	if succeeded {
		return "then"
	}
	return "else"
}

// locateWrite annotates p with the position of the operation that wrote p.Key in an executed txn, and reports
// whether it found one. It is for problems that are detected after the last operation.
func locateWrite(p *trivetpb.Problem, txn *trivetpb.TxnOp, result *trivetpb.TxnResult) bool {
	ops := txn.GetElse()
	if result.GetSucceeded() {
		ops = txn.GetThen()
	}
	for i, r := range result.GetResults() {
		if op := ops[i]; bytes.Equal(op.Key(), p.Key) && !ReadOnly(op) || locateWrite(p, op.GetTxn(), r.GetTxn()) {
			p.Locate(branchName(result.Succeeded), i, p.Key)
			return true
		}
	}
	return false
}

// compare reports whether all comparisons hold. The result is invalid if the budget is exhausted, which the
// caller must check.
func (r *reading) compare(all []*trivetpb.Compare) bool {
	for _, c := range all {
		if c.Unchanged != nil {
			if !r.unchanged(c) {
				return false
			}
			continue
		}
		if isFieldCompare(c) || len(c.Where) > 0 {
			if !r.compareField(c) {
				return false
			}
			continue
		}
		if c.Range == nil {
			if !compareOne(c, r.get(cast.String(c.Key))) {
				return false
			}
			continue
		}
		// The comparison must hold for every key in the range. An empty range passes, unless OrMissing is set,
		// in which case it is compared as a missing key.
		ok, some := true, false
		r.scan(c.Range, false, func(_ *keyindex.Chain, v *keyindex.Version) bool {
			ok, some = compareOne(c, v), true
			if c.Target == trivetpb.Compare_VALUE {
				r.budget.walk(uint64(min(len(c.Value), v.ValueLen())) / comparedAsKey)
			}
			return ok
		})
		if !some && c.OrMissing {
			ok = compareOne(c, nil)
		}
		if !ok || !r.budget.walk(0) {
			return false
		}
	}
	return true
}

// comparedAsKey is the number of value bytes whose comparison costs as much as visiting one key.
const comparedAsKey = 1 << 10

// compareOne evaluates a comparison on a live version, or on nil for a missing key. A missing key's revisions,
// version and lease are 0, and its value satisfies only NOT_EQUAL.
func compareOne(c *trivetpb.Compare, v *keyindex.Version) bool {
	var order int
	if c.Target == trivetpb.Compare_VALUE {
		if v == nil {
			return c.Relation == trivetpb.Compare_NOT_EQUAL
		}
		order = bytes.Compare(v.Bytes(), c.Value)
	} else {
		order = cmp.Compare(numberOf(c.Target, v), c.Number)
	}
	return conditions.Satisfies(c.Relation, order)
}

func numberOf(target trivetpb.Compare_Target, v *keyindex.Version) uint64 {
	if v == nil {
		return 0
	}
	switch target {
	case trivetpb.Compare_VERSION:
		return v.Number()
	case trivetpb.Compare_CREATE_REVISION:
		return v.Create()
	case trivetpb.Compare_MOD_REVISION:
		return v.Mod
	case trivetpb.Compare_LEASE:
		return v.Lease()
	}
	return 0 // not reached: callers handle VALUE, FIELD and TIME, and knownCompare rejects the rest
}
