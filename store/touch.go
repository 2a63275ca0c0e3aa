package store

import "trivet/trivetpb"

// touch restarts the TTL of a key, and returns the key's item.
func (a *applier) touch(op *trivetpb.TouchOp, result *trivetpb.Result) *trivetpb.Problem {
	c := a.table.Find(keyString(op.Key))
	v := c.Newest()
	if !v.Live() {
		return problemf(trivetpb.Code_KEY_NOT_FOUND, "the key does not exist or has expired")
	}
	l, _ := a.leases.get(v.Lease())
	if !l.own {
		return problemf(trivetpb.Code_NO_TTL, "the key was not written with a ttl; if it has a lease, renew the lease")
	}
	if p := a.renewAtCommit(v.Lease(), l); p != nil {
		return p
	}
	touched := &trivetpb.TouchResult{Item: &trivetpb.Item{}, TtlMs: l.ttlMS}
	v.Fill(touched.Item, c.Key())
	result.Result = &trivetpb.Result_Touch{Touch: touched}
	return a.budget.item(c.Key(), v)
}

// renewAtCommit renews a lease if the command succeeds. A renewal cannot be undone, so it has to wait
// for the last step that can fail. The caller must be allowed to use the lease, which other keys may
// share.
func (a *applier) renewAtCommit(id uint64, l lease) *trivetpb.Problem {
	if a.caller != nil && !a.caller.Admin {
		if !a.budget.walk(uint64(l.run.keys.Len())) {
			return a.budget.walkedTooFar()
		}
		if p := a.mayUseLease(id); p != nil {
			return p
		}
	}
	a.renewals = append(a.renewals, id)
	return nil
}

func (a *applier) commitRenewals() {
	for _, id := range a.renewals {
		if l, ok := a.leases.get(id); ok { // the command may have deleted its key
			a.renew(id, l)
		}
	}
	a.renewals = a.renewals[:0]
}
