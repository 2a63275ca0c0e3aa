package client

import (
	"context"
	"errors"
	"net/http"
	"time"

	"trivet/internal/trivetpb"
)

// write executes one operation outside a transaction. name describes it in errors.
func (c *Client) write(ctx context.Context, kind callKind, name string, op Op, p *params) (*trivetpb.Result, error) {
	if e := firstOf(op.check(name, 0), p.checkGuards(name)); e != nil {
		return nil, e
	}
	if p.hasIdempotencyKey {
		return c.writeKeyed(ctx, kind, name, op, p)
	}
	a := c.newCall(kind, true)
	a.key = op.writtenKey()
	a.encodeOp(op.proto(), p.guards)
	if e := c.batchers.writes.do(ctx, a); e != nil {
		e.op = name
		return nil, e
	}
	// Copy the Result, because free recycles it. The message within it is not recycled.
	result := &trivetpb.Result{Revision: a.result.Revision, Result: a.result.Result, Replayed: a.result.Replayed}
	c.caches.wroteOps([]Op{op}, a.timeline, result.Revision)
	a.free()
	return result, nil
}

// writeKeyed is write with an idempotency key. The key applies to a whole request, so the operation is sent in
// a batch of its own.
func (c *Client) writeKeyed(ctx context.Context, kind callKind, name string, op Op, p *params) (*trivetpb.Result, error) {
	r := &request{op: name, method: http.MethodPost, path: batchPath, contentType: protobufType, write: true}
	if e := r.addGuardsAndKey(p); e != nil {
		return nil, e
	}
	r.body, _ = (&trivetpb.BatchRequest{Ops: []*trivetpb.BatchOp{{Op: op.proto()}}}).MarshalVT() // cannot fail
	var result *trivetpb.Result
	var from string
	r.decode = func(a *response) error {
		var resp trivetpb.BatchResponse
		if a.mediaType != protobufType || resp.UnmarshalVT(a.body) != nil || len(resp.Results) != 1 {
			return errors.New("expected a batch response with one result")
		}
		result, from = resp.Results[0], a.header.Get("Trivet-Node")
		if result.Problem == nil && !(&call{kind: kind}).fits(result) {
			return errors.New("the result does not match its operation")
		}
		return nil
	}
	r.attemptFunc = func(ctx context.Context, n *node, timeout time.Duration) *Error {
		if e := c.exchange(ctx, n, r, min(timeLeft(ctx), timeout)); e != nil || result.Problem == nil {
			return e
		}
		e := r.errorOfProblem(result.Problem, from)
		c.allowRetryWithNewToken(r, e)
		return e
	}
	if err := c.do(ctx, r); err != nil {
		return nil, err
	}
	executed := []Op{op}
	if op.kind == opTxn {
		executed = op.txn.branch(result.GetTxn().Succeeded)
	}
	c.caches.wroteOps(executed, r.timeline, result.Revision)
	return result, nil
}
