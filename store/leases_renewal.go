package store

import "trivet/internal/trivetpb"

type leaseRenewal struct{ lease, ttlMS uint64 }

// renewAtCommit renews a lease for l.ttlMS if the command succeeds. A renewal cannot be undone, so it has to wait
// for the last step that can fail. The caller must be allowed to use the lease, which other keys may
// share.
func (a *applier) renewAtCommit(id uint64, l lease) *trivetpb.Problem {
	if a.Caller != nil && !a.Caller.Admin {
		if !a.budget.walk(uint64(l.run.keys.Len())) {
			return a.budget.checkExhausted()
		}
		if p := a.mayUseLease(id); p != nil {
			return p
		}
	}
	if l.real() {
		if p := a.budget.afford(l.restartWork()); p != nil {
			return p
		}
		a.meter(l.restartWork())
	}
	a.leases.renewals = append(a.leases.renewals, leaseRenewal{id, l.ttlMS})
	return nil
}

func (a *applier) commitRenewals() {
	for _, r := range a.leases.renewals {
		if l, ok := a.leases.byID.Get(r.lease); ok && !l.dated { // the command may have deleted the lease's key
			a.restart(r.lease, l, r.ttlMS)
		}
	}
	a.leases.renewals = a.leases.renewals[:0]
}
