package store

import (
	"strings"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
)

// put writes a key. Unless the operation keeps the lease, it replaces that with the named lease, a new per-key
// lease, or none.
func (a *applier) put(op *trivetpb.PutOp, result *trivetpb.Result) *trivetpb.Problem {
	key := cast.String(op.Key)
	c := a.keys.table.Find(key)
	if p := a.writable(key, c); p != nil {
		return p
	}
	old := a.keys.stepped.head(key, c)
	if op.Precondition != nil {
		if p := checkPrecondition(op.Precondition, old); p != nil {
			return p
		}
	}
	lease := op.Lease
	if lease|op.TtlMs|op.ExpiresAtMs != 0 {
		var p *trivetpb.Problem
		if lease, p = a.leaseFor(op, key); p != nil {
			return p
		}
	}
	value := op.Value
	switch {
	case (op.KeepValue || op.KeepLease) && !old.Live():
		return trivetpb.Problemf(trivetpb.Code_KEY_NOT_FOUND, "the key does not exist, so there is nothing to keep")
	case op.KeepValue:
		value = a.keptValue(old)
	default:
		value = owned(value)
	}
	if op.KeepLease {
		lease = old.Lease()
	}
	v := a.writeStep(key, c, value, lease, op.Evictable)
	out := a.memory.puts.next(a.left)
	out.put.Version = v.Number()
	out.put.Created = out.put.Version == 1
	if op.Prev && old.Live() {
		if p := a.budget.item(key, old); p != nil {
			return p
		}
		out.put.Prev = &trivetpb.Item{}
		old.Fill(out.put.Prev, retainedKey(key, c))
	}
	out.oneof.Put = &out.put
	result.Result = &out.oneof
	return nil
}

// retainedKey returns a key that a result may keep, unlike that of an operation. c is the key's chain, or nil.
func retainedKey(key string, c *keyindex.Chain) string {
	if c != nil {
		return c.Key()
	}
	return strings.Clone(key)
}
