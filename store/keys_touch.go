package store

import (
	"cmp"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
)

// touch restarts, replaces or adds a key's TTL, and stores the key's item in result.
func (a *applier) touch(op *trivetpb.TouchOp, result *trivetpb.Result) *trivetpb.Problem {
	c := a.keys.table.Find(cast.String(op.Key))
	v := c.Newest()
	if !v.Live() {
		return trivetpb.Problemf(trivetpb.Code_KEY_NOT_FOUND, "the key does not exist or has expired")
	}
	l, _ := a.leases.get(v.Lease())
	l.ttlMS = cmp.Or(op.TtlMs, l.ttlMS)
	switch {
	case l.own && !l.dated:
		if p := a.renewAtCommit(v.Lease(), l); p != nil {
			return p
		}
	case op.TtlMs != 0 && (l.dated || v.Lease() == 0):
		if p := a.writable(c.Key(), c); p != nil {
			return p
		}
		v = a.write(c.Key(), c, a.keptValue(v), a.grantKeyTTL(c.Key(), lease{ttlMS: op.TtlMs, delay: l.delay}))
	case l.dated:
		return trivetpb.Problemf(trivetpb.Code_NO_TTL, "the key expires at a fixed time; touch it with a ttl to replace that")
	default:
		return trivetpb.Problemf(trivetpb.Code_NO_TTL, "the key was not written with a ttl; if it has a lease, renew the lease")
	}
	a.limits.noteRead(&a.store.tracker, c.Key(), v)
	touched := &trivetpb.TouchResult{Item: &trivetpb.Item{}, TtlMs: l.ttlMS}
	v.Fill(touched.Item, c.Key())
	result.Result = &trivetpb.Result_Touch{Touch: touched}
	return a.budget.item(c.Key(), v)
}
