package client

import (
	"context"
	"errors"
	"slices"
	"strings"
)

// Below feature level 8, a cluster can compare a time only as text. Commit then sends the transaction
// again as earlier releases of this package did, so that a program can be upgraded before its cluster.

// lacksTimeTarget reports whether err may mean that a member does not support the comparison target "time". It
// matches the error texts of released members, for protobuf and for JSON.
func lacksTimeTarget(err error) bool {
	e, ok := err.(*Error)
	if !ok {
		return false
	}
	return e.Code == "upgrading" || e.Code == "bad_request" &&
		(strings.Contains(e.Detail, "an enum has a value that is not known") || strings.Contains(e.Detail, "mod_revision, lease or field"))
}

// mayResend reports whether a transaction that was refused with err can be sent in another form without being
// applied twice. An earlier attempt, whose response was lost, may have reached a member that accepted it.
func (t *Txn) mayResend(ctx context.Context, p *params, err error) bool {
	if !errors.Is(err, ErrUnknown) || p.hasIdempotencyKey { // the cluster applies at most one request per idempotency key
		return true
	}
	r, err := t.c.Resolve(ctx, err)
	return err == nil && !r.Applied
}

func (t *Txn) comparesTimes() bool {
	nested := func(op Op) bool { return op.kind == opTxn && op.txn.comparesTimes() }
	return slices.ContainsFunc(t.compares, func(c Compare) bool { return c.target == "time" }) ||
		slices.ContainsFunc(t.then, nested) || slices.ContainsFunc(t.elseOps, nested)
}

// withTimesAsText returns a copy of t that compares times as strings.
func (t *Txn) withTimesAsText() *Txn {
	text := t.c.Txn().If(t.compares...).Then(t.then...).Else(t.elseOps...)
	for i := range text.compares {
		if c := &text.compares[i]; c.target == "time" {
			c.target = "field"
		}
	}
	for _, ops := range [][]Op{text.then, text.elseOps} {
		for i := range ops {
			if ops[i].kind == opTxn {
				ops[i].txn = ops[i].txn.withTimesAsText()
			}
		}
	}
	return text
}
