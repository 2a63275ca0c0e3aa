package raftnode

import (
	"context"
	"fmt"
	"time"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// finalizeDuringBursts ends the hold on the previous release's feature level at a random time. It tries until it has
// succeeded, or ctx is done.
func (r *search) finalizeDuringBursts(ctx context.Context) {
	rnd := newRandom(int64(r.seed))
	for ctx.Err() == nil {
		time.Sleep(r.scaled(time.Duration(rnd.Intn(int(time.Second))))) // virtual
		if via := r.balanced(rnd); via != nil {
			attempt, cancel := context.WithTimeout(ctx, r.timing.RPC)
			err := via.FinalizeUpgrade(attempt)
			if cancel(); err == nil {
				return
			}
		}
	}
}

// atNewestLevel calls step with a ready member of the newest feature level, about every pause, until ctx is done.
func (r *search) atNewestLevel(ctx context.Context, pause time.Duration, step func(via *Node)) {
	for rnd := newRandom(int64(r.seed)); ctx.Err() == nil; time.Sleep(r.scaled(pause)) { // virtual
		if via := r.balanced(rnd); via != nil && via.store.Level() == store.Level {
			step(via)
		}
	}
}

func opCommandOf(op *trivetpb.TxnOp) *trivetpb.Command {
	return wrapIn(new(trivetpb.Command), wrapIn(new(trivetpb.Op), op))
}

// refuseAdditions adds with a TTL to a permanent counter that is at its bound. No member may ever show a change.
func (r *search) refuseAdditions(ctx context.Context) {
	key, stored := fmt.Append(nil, "full/", time.Now().UnixNano()), false
	r.atNewestLevel(ctx, 200*time.Millisecond, func(via *Node) {
		add := &trivetpb.AddOp{Key: key, Delta: 1, Max: new(int64(1))}
		if stored {
			add.TtlMs = 1000
		}
		p := r.call(via, wrapIn(new(trivetpb.Command), wrapIn(new(trivetpb.Op), add))).Problem
		if item, found, _ := via.store.Get(key); stored && p == nil || found && (item.Version != 1 || item.Lease != 0) {
			r.violation("a refused addition has changed %s: %+v", key, item)
		}
		stored = stored || p == nil || p.Code == trivetpb.Code_OUT_OF_BOUNDS
	})
}

// expireTogether fills a prefix with more keys than one entry expires, all with the same date. Once the date has
// passed, the quota of the prefix must refuse no write.
func (r *search) expireTogether(ctx context.Context) {
	const txns, keys = 3, 300
	var written []byte
	r.atNewestLevel(ctx, 500*time.Millisecond, func(via *Node) {
		if written != nil {
			return
		}
		prefix := fmt.Sprint("mass/", time.Now().UnixNano(), "/")
		date := time.Now().Add(r.scaled(time.Second))
		for i := range txns {
			txn := new(trivetpb.TxnOp)
			for j := range keys {
				txn.Then = append(txn.Then, wrapIn(new(trivetpb.Op), &trivetpb.PutOp{Key: fmt.Append(nil, prefix, i*keys+j), ExpiresAtMs: uint64(date.UnixMilli())}))
			}
			if r.call(via, opCommandOf(txn)).Problem == nil {
				written = txn.Then[0].Key()
			}
		}
		if written == nil {
			return
		}
		r.call(via, wrapIn(new(trivetpb.Command), &trivetpb.QuotaSet{Prefix: []byte(prefix), LimitBytes: 1000}))
		time.Sleep(time.Until(date)) // virtual

		// The comparison holds once the cluster has reached the date. With a wrong clock, its time can also go back.
		probe := &trivetpb.Compare{Key: written, Target: trivetpb.Compare_VERSION}
		got := r.call(via, opCommandOf(&trivetpb.TxnOp{If: []*trivetpb.Compare{probe}, Then: []*trivetpb.Op{put(prefix+"new", "").GetOp()}}))
		if got.Problem.GetCode() == trivetpb.Code_QUOTA_EXCEEDED && r.maxSkew() == 0 {
			r.violation("expired keys fill the quota of %s: %v", prefix, got.Problem)
		}
	})
}
