package store

import (
	"slices"

	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
)

// mayAttach refuses puts that attach a key to a lease that the caller may not use. It checks each lease once,
// because a check can take time linear in the lease's keys.
func (a *applier) mayAttach(op *trivetpb.Op, checked *[]uint64) *trivetpb.Problem {
	if id := op.GetPut().GetLease(); id != 0 && !slices.Contains(*checked, id) {
		*checked = append(*checked, id)
		return a.mayUseLease(id)
	}
	if txn := op.GetTxn(); txn != nil {
		for _, ops := range [...][]*trivetpb.Op{txn.Then, txn.Else} {
			for _, op := range ops {
				if p := a.mayAttach(op, checked); p != nil {
					return p
				}
			}
		}
	}
	return nil
}

func (a *applier) mayUseLease(id uint64) *trivetpb.Problem {
	l, ok := a.leases.byID.Get(id)
	if !ok {
		return nil // findLease reports the missing lease
	}
	if l.own {
		a.meter(uint64(l.run.keys.Len()))
	}
	if !l.usableBy(a.Caller) {
		return a.Caller.DenyLease(id)
	}
	return nil
}

// mayEndLease is mayUseLease for a revocation, which also deletes the lease's keys. Anyone may use a lease that
// was granted without a token, but revoking it requires write permission for its keys.
func (a *applier) mayEndLease(id uint64) *trivetpb.Problem {
	if l, ok := a.leases.byID.Get(id); ok && l.owner == "" && l.lock == "" && l.pool == "" {
		if a.meter(uint64(l.run.keys.Len())); !l.keysWritableBy(a.Caller) {
			return a.Caller.DenyLease(id)
		}
		return nil
	}
	return a.mayUseLease(id)
}

// keysWritableBy reports whether the caller may write all keys of the lease.
func (l *lease) keysWritableBy(caller *access.Token) bool {
	writable := true
	l.run.keys.Ascend("", func(key string) bool {
		writable = caller.One(access.Keys, cast.Bytes(key), access.Write) == nil
		return writable
	})
	return writable
}

// usableBy reports whether the caller may renew or revoke the lease, or attach keys to it. The lease of a lock,
// a pool instance or a key with a TTL requires write permission for that object. Any other lease may be used by
// admins and by the token name that created it, or by anyone if it was granted without a token.
func (l *lease) usableBy(caller *access.Token) bool {
	switch {
	case l.lock != "":
		return caller.One(access.Locks, cast.Bytes(l.lock), access.Write) == nil
	case l.pool != "":
		return caller.One(access.Pools, cast.Bytes(l.pool), access.Write) == nil
	case l.own:
		return l.keysWritableBy(caller)
	}
	return caller.Owns(l.owner)
}
