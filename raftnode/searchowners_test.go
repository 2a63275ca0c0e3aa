package raftnode

import (
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// ownersPool has a single partition.
const ownersPool = "owners"

// changeOwners writes as the owner of a partition, and then replaces that owner, until ctx is done. The guard must
// admit the owner's write, refuse the former owner's next write, and let its retry return the first result.
func (r *search) changeOwners(ctx context.Context) {
	rnd, pool := newRandom(int64(r.seed)), []byte(ownersPool)
	// write sends a keyed write that is guarded by an ownership.
	write := func(key string, token uint64) *trivetpb.Result {
		c := wrapIn(new(trivetpb.Command), wrapIn(new(trivetpb.Op), &trivetpb.PutOp{Key: []byte("owned"), Value: []byte(key)}))
		fingerprint := sha256.Sum256([]byte(key))
		c.Guards, c.IdempotencyKey, c.Fingerprint = []*trivetpb.Guard{{Pool: pool, Token: token}}, []byte(key), fingerprint[:store.FingerprintBytes]
		return r.callAnyone(rnd, c)
	}
	var token uint64
	for ; ctx.Err() == nil; time.Sleep(r.scaled(time.Duration(rnd.Intn(int(time.Second))))) { // virtual
		key, first := fmt.Sprint(time.Now().UnixNano()), &trivetpb.Result{}
		if token == 0 {
			r.callAnyone(rnd, wrapIn(new(trivetpb.Command), &trivetpb.PoolPut{Name: pool, Partitions: 1, TtlMs: 5000, SettleMs: new(uint64(0))}))
		} else if first = write(key, token); first.Problem.GetCode() == trivetpb.Code_GUARD_FAILED && r.ownerToken(rnd) == token {
			r.violation("the write of the owner with token %d failed: %v", token, first.Problem)
		}
		r.callAnyone(rnd, wrapIn(new(trivetpb.Command), &trivetpb.PoolJoin{Pool: pool, Id: []byte("i"), Weight: 1, Address: []byte("host:1"), Replace: true}))
		former := token
		if token = r.ownerToken(rnd); former == 0 || token <= former {
			continue
		}
		if late := write(key+" late", former); late.Problem == nil {
			r.violation("a write with token %d succeeded after token %d was issued", former, token)
		}
		if first.Problem != nil {
			continue
		}
		if retry := write(key, former); retry.Problem.GetCode() == trivetpb.Code_GUARD_FAILED || retry.Problem == nil && retry.Revision != first.Revision {
			r.violation("a former owner's write returned %v, but its retry returned %v", first, retry)
		}
	}
}

// ownerToken returns the current token of the partition, or 0 if it has no owner or the read fails.
func (r *search) ownerToken(rnd *random) uint64 {
	n := r.balanced(rnd)
	if n == nil {
		return 0
	}
	ctx, cancel := within(r.scaled(500 * time.Millisecond))
	defer cancel()
	var view *store.View
	_, err := n.AwaitRead(ctx, ReadOptions{})
	if err == nil {
		view, err = n.store.View(0)
	}
	if err != nil {
		return 0
	}
	defer view.Close()
	return view.OwnerToken(ownersPool, 0)
}
