package client

import (
	"context"
	"slices"

	"trivet/trivetpb"
)

// Txn is a transaction that is being put together:
//
//	res, err := c.Txn().
//		If(client.Unchanged(item), client.Absent("orders/7")).
//		Then(client.OpPut("orders/7", order), client.OpDelete(item.Key)).
//		Else(client.OpGet(item.Key)).
//		Commit(ctx)
//
// If all comparisons hold, all operations of Then are done, else all of Else: at one revision, with
// nothing in between, or not at all. A Txn may write each key only once. It belongs to one
// goroutine, and may be committed more than once.
//
// If, Then and Else have up to 512 elements each, and all txns in it 512 together. A request has up to 16 MiB
// by default.
type Txn struct {
	c             *Client
	compares      []Compare
	then, elseOps []Op
}

// Txn returns a new, empty transaction.
func (c *Client) Txn() *Txn { return &Txn{c: c} }

// If adds comparisons. Without any, the operations of Then are done.
func (t *Txn) If(compares ...Compare) *Txn {
	t.compares = append(t.compares, compares...)
	return t
}

// Then adds operations for the case that every comparison holds.
func (t *Txn) Then(ops ...Op) *Txn {
	t.then = append(t.then, ops...)
	return t
}

// Else adds operations for the case that some comparison does not hold.
func (t *Txn) Else(ops ...Op) *Txn {
	t.elseOps = append(t.elseOps, ops...)
	return t
}

// TxnResult is what a Txn did.
type TxnResult struct {
	// Succeeded says which branch was done: Then, or Else.
	Succeeded bool
	// Revision is the revision that the Txn made or, if it changed nothing, the one that it saw.
	Revision uint64
	// Results has the result of each operation of the branch, in their order.
	Results []OpResult
	// Replayed is as in PutResult. It is not set in Results.
	Replayed bool
}

// Commit sends the transaction. It is not an error if a comparison does not hold: see
// TxnResult.Succeeded. A Txn that only reads may say how fresh the data must be, and is retried
// like a read. Any other is a write: it is retried as the package documentation says of writes, and
// may have guards and an idempotency key. If an operation fails (ErrNotANumber, ErrOverflow,
// ErrLeaseNotFound, ErrQuota) or a guard does not hold (ErrGuardFailed), the Txn fails and nothing
// is applied.
func (t *Txn) Commit(ctx context.Context, opts ...TxnOption) (TxnResult, error) {
	p := paramsOf(opts, TxnOption.toTxn)
	// Guards are checked when writes are applied, so a txn with guards is sent as a write even if
	// it only reads.
	write := len(p.guards) > 0 || t.writes()
	const op = "txn"
	if e := t.check(op, 1); e != nil {
		return TxnResult{}, e
	}
	if write && p.asksFreshness() {
		return TxnResult{}, refusal(op, trivetpb.Code_BAD_REQUEST, "a freshness goes with a txn that only reads and has no guard")
	}
	if p.hasIdempotencyKey {
		return t.commitAlone(ctx, write, p)
	}
	a := t.c.newCall(txnCall, write)
	fresh, e := p.freshness(a.name, t.c.Revision())
	if e = firstOf(e, p.checkGuards(op)); e != nil {
		return TxnResult{}, e
	}
	br := t.c.batchers.writes
	if !write {
		br = t.c.readBatcher(fresh)
	}
	a.key = t.writtenKey() // for Resolve
	a.encodeOp(t.proto(), p.guards)
	if e := t.c.submit(ctx, br, a); e != nil {
		if e.ticket != nil {
			e.ticket.setOps(slices.Concat(t.then, t.elseOps))
		}
		return TxnResult{}, e
	}
	ops := t.branch(a.result.GetTxn().Succeeded)
	t.c.caches.wroteOps(ops, a.timeline, a.result.Revision)
	result := txnResultOf(a.result, t)
	a.free()
	return result, nil
}

func writesKey(op Op) bool { return !op.reads() }

// writes reports whether either branch may change something.
func (t *Txn) writes() bool {
	return slices.ContainsFunc(t.then, writesKey) || slices.ContainsFunc(t.elseOps, writesKey)
}

// writtenKey returns a key that the Txn may write; "" if it writes none, or only ranges.
func (t *Txn) writtenKey() string {
	for _, ops := range [][]Op{t.then, t.elseOps} {
		for i := range ops {
			key := ""
			switch {
			case ops[i].kind == opTxn:
				key = ops[i].txn.writtenKey()
			case !ops[i].reads():
				key = ops[i].key
			}
			if key != "" {
				return key
			}
		}
	}
	return ""
}

// branch returns the operations of the branch that was done.
func (t *Txn) branch(succeeded bool) []Op {
	if succeeded {
		return t.then
	}
	return t.elseOps
}

// maxTxnDepth is how deep transactions may be in each other; one without others in it is 1 deep.
const maxTxnDepth = 16

// check refuses what no server accepts. depth is how deep the Txn is in others, itself included.
func (t *Txn) check(call string, depth int) *Error {
	if depth > maxTxnDepth {
		return refusal(call, trivetpb.Code_BAD_REQUEST, "transactions may be %d deep in each other, and these are deeper", maxTxnDepth)
	}
	for _, cmp := range t.compares {
		if cmp.op == "" {
			return refusal(call, trivetpb.Code_BAD_REQUEST, "the zero Compare is no comparison")
		}
		if !cmp.prefix {
			if e := checkKey(call, cmp.key); e != nil {
				return e
			}
		}
	}
	for _, ops := range [][]Op{t.then, t.elseOps} {
		for i := range ops {
			if e := ops[i].check(call, depth); e != nil {
				return e
			}
		}
	}
	return nil
}
