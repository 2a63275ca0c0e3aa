package client

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"

	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
)

// Txn builds a transaction:
//
//	res, err := c.Txn().
//		If(client.Unchanged(item), client.Absent("orders/7")).
//		Then(client.OpPut("orders/7", order), client.OpDelete(item.Key)).
//		Else(client.OpGet(item.Key)).
//		Commit(ctx)
//
// If all comparisons are true, the Then operations are executed; otherwise the Else operations are.
// The transaction is applied atomically at one revision. A Txn may be committed repeatedly, but is not safe for
// concurrent use.
//
// Operations apply in order, and may put, delete, patch and add to one key repeatedly. Indexes, quotas and watches
// see only the key's final value. The transaction fails with [ErrBadRequest] if it writes a key that its
// OpDeleteRange covers, or has a range read or a touch between two writes of a key.
//
// If, Then and Else each accept up to 512 elements, and all nested transactions together another
// 512. By default, a request is limited to 16 MiB.
type Txn struct {
	c             *Client
	compares      []Compare
	then, elseOps []Op
}

// Txn returns a new, empty transaction.
func (c *Client) Txn() *Txn { return &Txn{c: c} }

// If adds comparisons. A transaction without comparisons executes its Then operations.
func (t *Txn) If(compares ...Compare) *Txn {
	t.compares = append(t.compares, compares...)
	return t
}

// Then adds operations to execute if all comparisons are true.
func (t *Txn) Then(ops ...Op) *Txn {
	t.then = append(t.then, ops...)
	return t
}

// Else adds operations to execute if any comparison is false.
func (t *Txn) Else(ops ...Op) *Txn {
	t.elseOps = append(t.elseOps, ops...)
	return t
}

// TxnResult is the result of a transaction.
type TxnResult struct {
	// Succeeded is true if the Then branch was executed, and false for Else.
	Succeeded bool
	// Revision is the revision that the transaction created or, if it changed nothing, the revision
	// that it read.
	Revision uint64
	// Results holds the results of the executed operations, in order.
	Results []OpResult
	// Replayed has the same meaning as in PutResult. It is not set within Results.
	Replayed bool
}

// Commit executes the transaction. A false comparison is not an error; see TxnResult.Succeeded.
//
// A read-only transaction without guards accepts a [Freshness] and is retried like a read. Any other
// transaction is retried like a write and accepts guards and an idempotency key. Nothing is applied if an
// operation fails (for example with ErrKeyExists, ErrOutOfBounds, ErrNotUnique or ErrQuota) or a guard
// fails (ErrGuardFailed). Error.Operation and Error.Key identify a failed operation.
func (t *Txn) Commit(ctx context.Context, opts ...TxnOption) (TxnResult, error) {
	return t.commit(ctx, paramsOf(opts, TxnOption.toTxn))
}

func (t *Txn) commit(ctx context.Context, p *params) (TxnResult, error) {
	// Guards are checked when writes are applied, so a txn with guards is sent as a write even if
	// it only reads.
	write := len(p.guards) > 0 || t.writes()
	const op = "txn"
	if e := t.check(op, 1); e != nil {
		return TxnResult{}, e
	}
	if write && p.asksFreshness() {
		return TxnResult{}, refusal(op, trivetpb.Code_BAD_REQUEST, "freshness options require a read-only transaction without guards")
	}
	if p.hasIdempotencyKey {
		if write {
			return t.commitKeyed(ctx, p)
		}
		// A read needs no deduplication.
		if e := checkIdempotencyKey(op, p.idempotencyKey); e != nil {
			return TxnResult{}, e
		}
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
	a.key = t.writtenKey() // the key that Resolve's probe will target
	a.encodeOp(t.proto(), p.guards)
	a.endsJob = t.endsJob()
	if e := br.do(ctx, a); e != nil {
		if e.ticket != nil {
			e.ticket.setOps(slices.Concat(t.then, t.elseOps))
		}
		return TxnResult{}, e
	}
	ops := t.branch(a.result.GetTxn().Succeeded)
	t.c.caches.wroteOps(ops, a.timeline, a.result.Revision)
	result := txnResultOf(a.result, t)
	a.free()
	t.finishJobs(&result)
	return result, nil
}

// commitKeyed commits a valid transaction that has an idempotency key.
func (t *Txn) commitKeyed(ctx context.Context, p *params) (TxnResult, error) {
	res, err := t.c.writeKeyed(ctx, txnCall, "txn", OpTxn(t.withCompactPatches()), p)
	if err != nil {
		return TxnResult{}, err
	}
	result := txnResultOf(res, t)
	t.finishJobs(&result)
	return result, nil
}

// withCompactPatches returns a copy of t whose patches have no insignificant whitespace. Members compare a retry
// with the first attempt byte by byte, and a transaction that is sent as JSON has its patches in this form.
func (t *Txn) withCompactPatches() *Txn {
	compact := t.c.Txn().If(t.compares...).Then(t.then...).Else(t.elseOps...)
	for _, ops := range [][]Op{compact.then, compact.elseOps} {
		for i := range ops {
			var text bytes.Buffer
			if op := &ops[i]; op.kind == opTxn {
				op.txn = op.txn.withCompactPatches()
			} else if json.Compact(&text, op.message.GetPatch().GetMerge()) == nil {
				op.message = proto.CloneOf(op.message)
				op.message.GetPatch().Merge = text.Bytes()
			}
		}
	}
	return compact
}

func writesKey(op Op) bool { return !op.reads() }

// writes reports whether either branch may change something.
func (t *Txn) writes() bool {
	return slices.ContainsFunc(t.then, writesKey) || slices.ContainsFunc(t.elseOps, writesKey)
}

// writtenKey returns a key that the caller must have permission to write, or "" if the Txn writes nothing or
// only ranges.
func (t *Txn) writtenKey() string {
	for _, ops := range [][]Op{t.then, t.elseOps} {
		for i := range ops {
			if key := ops[i].writtenKey(); key != "" {
				return key
			}
		}
	}
	return ""
}

// branch returns the operations of the executed branch.
func (t *Txn) branch(succeeded bool) []Op {
	if succeeded {
		return t.then
	}
	return t.elseOps
}

// maxTxnDepth is the maximum nesting depth. The outermost transaction has depth 1.
const maxTxnDepth = 16

// check validates a transaction at the given nesting depth.
func (t *Txn) check(call string, depth int) *Error {
	if depth > maxTxnDepth {
		return refusal(call, trivetpb.Code_BAD_REQUEST, "transactions cannot be nested more than %d deep", maxTxnDepth)
	}
	for _, cmp := range t.compares {
		if cmp.invalid != nil {
			return cmp.invalid
		}
		if cmp.message != nil {
			continue
		}
		if cmp.op == "" {
			return refusal(call, trivetpb.Code_BAD_REQUEST, "the zero Compare is invalid")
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
