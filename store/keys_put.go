package store

import (
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
)

// put writes a key. Unless the operation keeps the lease, it replaces that with the named lease, a new per-key
// lease, or none.
func (a *applier) put(op *trivetpb.PutOp, result *trivetpb.Result) *trivetpb.Problem {
	key := cast.String(op.Key)
	c := a.keys.table.Find(key)
	if p := a.writable(key, c); p != nil {
		return p
	}
	if op.Precondition != nil {
		if p := checkPrecondition(op.Precondition, c.Newest()); p != nil {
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
	switch old := c.Newest(); {
	case (op.KeepValue || op.KeepLease) && !old.Live():
		return trivetpb.Problemf(trivetpb.Code_KEY_NOT_FOUND, "the key does not exist, so there is nothing to keep")
	case op.KeepValue:
		value = a.keptValue(old)
	default:
		value = owned(value)
	}
	if op.KeepLease {
		lease = c.Newest().Lease()
	}
	v := a.writeMarked(key, c, value, lease, op.Evictable)
	out := a.memory.puts.next(a.left)
	out.put.Version = v.Number()
	out.put.Created = out.put.Version == 1
	if op.Prev && v.Prev().Live() {
		key := c.Key() // op.Key must not be retained
		if p := a.budget.item(key, v.Prev()); p != nil {
			return p
		}
		out.put.Prev = &trivetpb.Item{}
		v.Prev().Fill(out.put.Prev, key)
	}
	out.oneof.Put = &out.put
	result.Result = &out.oneof
	return nil
}
