package gate

import (
	"context"
	"time"

	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

const (
	// maxOverduePause limits the pause after an attempt that could not delete a read's overdue keys.
	maxOverduePause = 100 * time.Millisecond
	// After freeExpiries proposals, a read that still has more than fewOverdue keys to delete must wait for
	// Gate.expiryTurn. Otherwise many readers of one large backlog would fill the log with the same keys.
	freeExpiries = 4
	fewOverdue   = 32
)

// MayBeOverdue reports whether a read with this proof has to call AwaitExpiry. It is cheap.
func (g *Gate) MayBeOverdue(proof raftnode.Proof) bool {
	return proof.Consistency == raftnode.Linearizable && g.node.Store().MayBeOverdue(proof.Time)
}

// AwaitExpiry waits until the local store has deleted the keys that op refers to and that were overdue (past
// a deadline in Unix time) when the read began. It proposes those deletions itself, so it does not wait for unrelated
// overdue keys. It does nothing unless the read is linearizable.
func (g *Gate) AwaitExpiry(ctx context.Context, proof raftnode.Proof, op *trivetpb.Op) *trivetpb.Problem {
	if !g.MayBeOverdue(proof) {
		return nil
	}
	return g.ExpireAll(ctx, proof, func(now store.WallTime) []string { return g.node.Store().Overdue(now, op) })
}

// ExpireAll deletes the keys that find reports as overdue at the proof's time, until it reports none.
func (g *Gate) ExpireAll(ctx context.Context, proof raftnode.Proof, find func(store.WallTime) []string) *trivetpb.Problem {
	e := expiry{Gate: g, find: find, now: proof.Time}
	for {
		done, err := e.attempt(ctx)
		switch {
		case done:
			return nil
		case ctx.Err() != nil:
			return &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Detail: "keys of this read have expired, and are still being deleted; retry, or narrow a large range"}
		case err != nil:
			return g.Problem(err, false)
		}
		select {
		case <-time.After(e.pause):
		case <-ctx.Done():
		}
	}
}

// expiry is the state of one call of ExpireAll.
type expiry struct {
	*Gate
	find    func(store.WallTime) []string
	now     store.WallTime
	commits int
	// first is the first overdue key that the last attempt found. pause is the delay before the next attempt,
	// and grows while first stays the same.
	first string
	pause time.Duration
}

func (e *expiry) attempt(ctx context.Context) (done bool, _ error) {
	keys := e.find(e.now)
	if e.commits >= freeExpiries && len(keys) > fewOverdue {
		select {
		case e.expiryTurn <- struct{}{}:
			defer func() { <-e.expiryTurn }()
		case <-ctx.Done():
			return false, ctx.Err()
		}
		keys = e.find(e.now) // other reads may have deleted the keys meanwhile
	}
	if len(keys) == 0 {
		return true, nil
	}
	if e.pause = min(2*e.pause+time.Millisecond, maxOverduePause); keys[0] != e.first {
		e.first, e.pause = keys[0], 0
	}
	if e.now.MajorityMS != 0 {
		// Ignore the result: the next attempt shows whether the keys are gone, and the leader's background
		// expiry deletes them eventually.
		_, _ = e.node.Propose(ctx, []*trivetpb.Command{expiryCommand(keys)})
		e.commits++
	}
	again, err := e.node.AwaitRead(ctx, raftnode.ReadOptions{})
	if now := again.Time.MajorityMS; e.now.MajorityMS == 0 || now != 0 && now < e.now.MajorityMS { // follow a clock that was set back, or the read would block
		e.now = again.Time
	}
	return false, err
}

// expiryCommand returns a command that only refers to the given keys, which makes the state machine expire
// those that are overdue.
func expiryCommand(keys []string) *trivetpb.Command {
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

// LeaseTimes returns a lease's TTL and remaining time. For a lease that ends at a fixed time, both are the time
// that remains by this member's clock, because released clients reject a lease without a TTL.
func LeaseTimes(l *store.LeaseInfo) (ttlMS, remainingMS uint64) {
	if l.ExpiresAtMS == 0 {
		return l.TTLMS, l.RemainingMS
	}
	remainingMS = uint64(max(time.Until(time.UnixMilli(int64(l.ExpiresAtMS))), 0).Milliseconds())
	return max(remainingMS, store.MinTTLMS), remainingMS
}
