package client

import (
	"context"
	"time"

	"trivet/internal/trivetpb"
)

// TouchResult is the result of a touch.
type TouchResult struct {
	Item Item
	// TTL is the key's full TTL, which has just restarted.
	TTL time.Duration
}

// Touch restarts the TTL of a key that was written with [WithTTL], and returns its item. It creates
// no revision or watch event. It returns [ErrNotFound] if the key does not exist, and [ErrNoTTL] if
// the key has no TTL of its own.
func (c *Client) Touch(ctx context.Context, key string, opts ...WriteOption) (TouchResult, error) {
	return c.touch(ctx, OpTouch(key), opts)
}

// TouchFor is [Client.Touch] with a new TTL, which later touches also use. A key that has an expiry time, or
// never expires, is rewritten at a new revision.
func (c *Client) TouchFor(ctx context.Context, key string, ttl time.Duration, opts ...WriteOption) (TouchResult, error) {
	return c.touch(ctx, OpTouchFor(key, ttl), opts)
}

func (c *Client) touch(ctx context.Context, op Op, opts []WriteOption) (TouchResult, error) {
	res, err := c.write(ctx, touchCall, "touch "+quoteShort(op.key), op, paramsOf(opts, WriteOption.toWrite))
	if err != nil {
		return TouchResult{}, err
	}
	return *touchResultOf(res.GetTouch()), nil
}

// OpTouch is [Client.Touch] in a transaction, which fails as a whole with the same errors.
func OpTouch(key string) Op {
	touch := &trivetpb.TouchOp{Key: []byte(key)}
	return Op{kind: opTouch, key: key, params: &noParams, message: &trivetpb.Op{Op: &trivetpb.Op_Touch{Touch: touch}}}
}

// OpTouchFor is [Client.TouchFor] in a transaction.
func OpTouchFor(key string, ttl time.Duration) Op {
	op := OpTouch(key)
	op.params = new(params)
	WithTTL(ttl).set(op.params)
	op.message.GetTouch().TtlMs = uint64(op.ttl.Milliseconds())
	return op
}

func touchResultOf(p *trivetpb.TouchResult) *TouchResult {
	res := &TouchResult{TTL: time.Duration(p.GetTtlMs()) * time.Millisecond}
	if p.GetItem() != nil {
		res.Item = itemOf(p.Item, false)
	}
	return res
}
