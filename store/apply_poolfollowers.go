package store

import (
	"bytes"
	"strings"

	"trivet/internal/access"
	"trivet/internal/jsondoc"
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/levels"
	"trivet/store/internal/pools"
)

// Read permission on a pool lets a caller report its progress under pools/NAME/followers/. From levels.Fair on,
// it allows only these writes there: putting reports with a TTL, up to a total size, and replacing or deleting
// the reports of the caller's own token name. The owner of an entry is recorded in the lease of its TTL.

// The entries of one name in one pool are limited to maxFollowerBytes, and to 1/followerShare of the
// quota. These are part of the state machine and must never change.
const (
	maxFollowerBytes = 4 << 20
	followerShare    = 64
)

// checkFollower rejects writes to follower entries that read permission does not cover.
func (a *applier) checkFollower(op *trivetpb.Op) *trivetpb.Problem {
	if a.Caller == nil || a.Settings.Level < levels.Fair {
		return nil
	}
	var key []byte
	switch op := op.Op.(type) {
	case *trivetpb.Op_Put:
		key = op.Put.Key
	case *trivetpb.Op_Delete:
		key = op.Delete.Key
	case *trivetpb.Op_Add:
		key = op.Add.Key
	case *trivetpb.Op_Patch:
		key = op.Patch.Key
	case *trivetpb.Op_Touch:
		key = op.Touch.Key
	}
	if !a.Caller.OnlyFollows(key) {
		return nil
	}
	old := a.keys.find(cast.String(key)).Newest()
	l, _ := a.leases.get(leaseOf(old))
	put := op.GetPut()
	switch {
	case old.Live() && !(l.own && a.Caller.Owns(l.owner)):
		return a.Caller.NotOwner("this follower entry, or write for its pool")
	case op.GetDelete() != nil:
		return nil
	case put.GetTtlMs() == 0 || !bytes.HasPrefix(put.Value, []byte(`{"revision":`)) || !jsondoc.Valid(put.Value):
		return a.Caller.One(access.Pools, access.FollowedPool(key), access.Write)
	case l.owner == a.Caller.Name && len(put.Value) <= old.ValueLen():
		return nil
	}
	return a.roomForFollower(put)
}

// checkFollowerLease rejects the use of the lease of another token name's follower entry, unless the caller has
// write permission on that entry or its pool.
func (a *applier) checkFollowerLease(id uint64, l lease) *trivetpb.Problem {
	if a.Caller == nil || !l.own || a.Caller.Owns(l.owner) {
		return nil
	}
	var denied *trivetpb.Problem
	l.run.keys.Ascend(pools.Prefix, func(key string) bool {
		if a.Caller.OnlyFollows(cast.Bytes(key)) {
			denied = a.Caller.DenyLease(id)
		}
		return denied == nil && strings.HasPrefix(key, pools.Prefix)
	})
	return denied
}

// endFollowersOf deletes a token name's follower entries if the name has no token left. Its followers can no
// longer report progress, so every drain would otherwise wait for the entries to expire. It does nothing below
// levels.Meter.
func (a *applier) endFollowersOf(name string) {
	if a.Settings.Level < levels.Meter || name == "" {
		return
	}
	var entries []*keyindex.Chain
	for _, pool := range a.pools.Names() {
		a.meter(keyWork)
		prefix := pools.Prefix + pool + "/followers/"
		a.keys.ascend(prefix, func(c *keyindex.Chain) bool {
			if !strings.HasPrefix(c.Key(), prefix) {
				return false
			}
			if l, ok := a.leases.get(leaseOf(c.Newest())); ok {
				if a.meter(keyWork); l.own && l.owner == name {
					entries = append(entries, c)
				}
			}
			return true
		})
	}
	if len(entries) == 0 {
		return
	}
	a.meter(uint64(a.apiTokens.Len()))
	if a.apiTokens.HasName(name) {
		return
	}
	for _, c := range entries {
		a.erase(c, c.Newest())
	}
}

// roomForFollower rejects a report that would take the caller's entries in its pool beyond their limit.
func (a *applier) roomForFollower(put *trivetpb.PutOp) *trivetpb.Problem {
	pool := access.FollowedPool(put.Key)
	if p := a.pools.Missing(pool); p != nil {
		return p
	}
	size := uint64(len(put.Key)+len(put.Value)) + itemOverheadBytes
	r := a.reading()
	r.scan(PrefixRange([]byte(pools.Prefix+string(pool)+"/followers/")), false, func(c *keyindex.Chain, v *keyindex.Version) bool {
		if l, _ := a.leases.get(v.Lease()); l.owner == a.Caller.Name && c.Key() != cast.String(put.Key) {
			size += itemBytes(c.Key(), v)
		}
		return true
	})
	limit := uint64(maxFollowerBytes)
	if quota := a.Settings.Quota(); quota != 0 {
		limit = min(limit, quota/followerShare)
	}
	if size > limit {
		return tooLarge(int(limit), "this token name's follower entries in the pool would take %d bytes; the maximum is %d", int(size))
	}
	return a.budget.checkExhausted()
}

// followerOwner returns the owner to record for a key's TTL: empty unless it is a follower entry.
func (a *applier) followerOwner(key []byte) string {
	if access.FollowedPool(key) == nil {
		return ""
	}
	return a.Account
}
