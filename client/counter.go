package client

import (
	"context"

	"trivet/internal/trivetpb"
)

type (
	// IncrementOption is an option for Increment: Min, Max, WithTTL, WithGuard, WithOwnership or
	// WithIdempotencyKey.
	IncrementOption interface{ toIncrement(*params) }
	// OpIncrementOption is an option for OpIncrement: Min, Max or WithTTL.
	OpIncrementOption interface{ toOpIncrement(*params) }
	// BoundOption is accepted by Increment, OpIncrement and AddField.
	BoundOption struct{ set func(*params) }
)

func (o BoundOption) toIncrement(p *params)       { o.set(p) }
func (o BoundOption) toOpIncrement(p *params)     { o.set(p) }
func (o TTLOption) toIncrement(p *params)         { o.set(p) }
func (o TTLOption) toOpIncrement(p *params)       { o.set(p) }
func (o GuardOption) toIncrement(p *params)       { o.toWrite(p) }
func (o IdempotencyOption) toIncrement(p *params) { o.set(p) }

// Min makes a negative delta fail with [ErrOutOfBounds] if the sum would be less than n. It does not
// restrict other deltas, so a counter that is below its bound can recover.
func Min(n int64) BoundOption { return BoundOption{func(p *params) { p.min = &n }} }

// Max makes a positive delta fail with [ErrOutOfBounds] if the sum would be greater than n. It does
// not restrict other deltas.
func Max(n int64) BoundOption { return BoundOption{func(p *params) { p.max = &n }} }

// Increment is [Client.Add] with bounds and a TTL. If the sum would violate [Min] or [Max], it adds nothing
// and returns [ErrOutOfBounds] with the current value in Error.Value. [WithTTL] applies if the key is new, or
// if it has no expiry; any other key keeps its lease.
func (c *Client) Increment(ctx context.Context, key string, delta int64, opts ...IncrementOption) (int64, error) {
	p := paramsOf(opts, IncrementOption.toIncrement)
	res, err := c.write(ctx, addCall, "add to "+quoteShort(key), Op{kind: opAdd, key: key, delta: delta, params: p}, p)
	return res.GetAdd().GetValue(), err
}

// OpIncrement is [Client.Increment] in a transaction, which fails as a whole with [ErrOutOfBounds].
// Its result is in OpResult.Add.
func OpIncrement(key string, delta int64, opts ...OpIncrementOption) Op {
	return Op{kind: opAdd, key: key, delta: delta, params: paramsOf(opts, OpIncrementOption.toOpIncrement)}
}

func (op *Op) addProto() *trivetpb.AddOp {
	return &trivetpb.AddOp{Key: []byte(op.key), Delta: op.delta, Min: op.min, Max: op.max, TtlMs: uint64(op.ttl.Milliseconds())}
}
