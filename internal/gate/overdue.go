package gate

import (
	"context"
	"time"

	"trivet/raftnode"
	"trivet/store"
	"trivet/trivetpb"
)

// maxOverduePause limits the pause between a read's attempts during a backlog of overdue keys.
const maxOverduePause = 100 * time.Millisecond

// MayBeOverdue reports whether a read with this proof has to call AwaitExpiry. It is cheap.
func (g *Gate) MayBeOverdue(proof raftnode.Proof) bool {
	return proof.Consistency == raftnode.Linearizable && g.node.Store().MayBeOverdue(proof.UnixMS)
}

// AwaitExpiry returns once the local store has no key that op names and that was overdue when a
// linearizable read began. A few such keys cost one commit, however many others are overdue. A large
// range of dated keys waits until the leader has deleted all that are overdue.
func (g *Gate) AwaitExpiry(ctx context.Context, proof raftnode.Proof, op *trivetpb.Op) *trivetpb.Problem {
	if !g.MayBeOverdue(proof) {
		return nil
	}
	for now, pause := proof.UnixMS, time.Duration(0); ; pause = min(2*pause+time.Millisecond, maxOverduePause) {
		keys, all := g.node.Store().Overdue(now, op)
		if all && len(keys) == 0 {
			return nil
		}
		if all && now != 0 {
			// The next round shows whether this worked. If not, the leader gets to the keys by itself.
			_, _ = g.node.Propose(ctx, []*trivetpb.Command{naming(keys)})
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
		again, err := g.node.AwaitRead(ctx, raftnode.ReadOptions{})
		if ctx.Err() != nil {
			return &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Detail: "keys of this read are past their expires_at, and are still being deleted; retry, or read fewer keys"}
		} else if err != nil {
			return g.Problem(err, false)
		}
		if now == 0 || again.UnixMS != 0 && again.UnixMS < now { // a corrected clock must not block the read
			now = again.UnixMS
		}
	}
}

// naming returns a command that does nothing but name keys, which makes the state machine expire them.
func naming(keys []string) *trivetpb.Command {
	txn := &trivetpb.TxnOp{}
	for _, key := range keys[:min(len(keys), store.DefaultMaxTxnOps)] {
		txn.If = append(txn.If, &trivetpb.Compare{Key: []byte(key), Target: trivetpb.Compare_VERSION})
	}
	return &trivetpb.Command{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: txn}}}}
}

// Reading returns an operation that names a range, for AwaitExpiry.
func Reading(keys *trivetpb.KeyRange) *trivetpb.Op {
	return &trivetpb.Op{Op: &trivetpb.Op_Range{Range: &trivetpb.RangeOp{Range: keys}}}
}

// LeaseTimes returns a lease's TTL and remaining time. For one that ends at a fixed time, both are what
// remains by this member's clock, because released clients reject a lease without a TTL.
func LeaseTimes(l *store.LeaseInfo) (ttlMS, remainingMS uint64) {
	if l.ExpiresAtMS == 0 {
		return l.TTLMS, l.RemainingMS
	}
	remainingMS = uint64(max(time.Until(time.UnixMilli(int64(l.ExpiresAtMS))), 0).Milliseconds())
	return max(remainingMS, store.MinTTLMS), remainingMS
}
