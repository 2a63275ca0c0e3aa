package raftnode

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"trivet/store"
	"trivet/trivetpb"
)

// throttledBytesPerSecond is the rate at which the log grows while the member is under pressure. Small
// entries, such as lease renewals, wait for the large ones before them.
const throttledBytesPerSecond = 4 << 20

// backpressure is what decides whether the log may grow.
type backpressure struct {
	// snapshot is the view of the snapshot being written, if any.
	snapshot atomic.Pointer[store.View]
	// diskFull is a copy of store.Capacity.DiskFull.
	diskFull atomic.Bool
	appended atomic.Uint64 // bytes
	refused  atomic.Uint64 // commands
}

// underPressure reports whether writes are outrunning a snapshot. Until it completes, the log cannot be
// compacted and overwritten values cannot be freed.
func (n *Node) underPressure() bool {
	if n.cfg.Sizing == nil {
		return false
	}
	v, memory, disk := n.pressure.snapshot.Load(), n.memoryLimit(), n.diskSpace.last()
	if v == nil {
		return disk.low && n.snapshots.isDue() // a busy member can append a segment before it starts
	}
	return memory > 0 && v.PinnedBytes() > memory/16 || n.snapshots.outrun(disk.free) || disk.low
}

// throttle is called before entries are appended, on the leader and on followers.
func (n *Node) throttle(bytes int) {
	if n.pressure.appended.Add(uint64(bytes))%diskCheckBytes < uint64(bytes) {
		select {
		case n.diskSpace.check <- struct{}{}:
		default:
		}
	}
	const step = 10 * time.Millisecond
	for left := time.Duration(bytes) * time.Second / throttledBytesPerSecond; left > 0 && n.underPressure() && n.ctx.Err() == nil; left -= step {
		time.Sleep(min(left, step))
	}
}

// proposeOnFullDisks proposes only the commands that store no values. The quota cannot protect a full
// disk, because a write that it rejects is already in the log.
func (n *Node) proposeOnFullDisks(ctx context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
	refusal := &trivetpb.Problem{
		Code:   trivetpb.Code_OVERLOADED,
		Detail: "the members' disks are full: free space or delete keys; reads, deletes and lease renewals still work",
	}
	refused := func(c *trivetpb.Command) bool { return c.GetRestoreChunk() != nil || storesValue(c.GetOp()) }
	allowed := slices.DeleteFunc(slices.Clone(commands), refused)
	n.pressure.refused.Add(uint64(len(commands) - len(allowed)))
	if len(allowed) == 0 {
		return nil, refusal
	}
	applied, err := n.proposer.Propose(ctx, allowed)
	if err != nil {
		return nil, err
	}
	results := make([]*trivetpb.Result, len(commands))
	for i, c := range commands {
		if refused(c) {
			results[i] = &trivetpb.Result{Problem: refusal}
		} else {
			results[i], applied = applied[0], applied[1:]
		}
	}
	return results, nil
}

// storesValue reports whether op stores a value, other than as part of completing a job.
func storesValue(op *trivetpb.Op) bool {
	if txn := op.GetTxn(); txn != nil {
		ops := slices.Concat(txn.Then, txn.Else)
		return slices.ContainsFunc(ops, storesValue) && !slices.ContainsFunc(ops, func(op *trivetpb.Op) bool { return op.GetJob() != nil })
	}
	return op.GetPut() != nil || op.GetAdd() != nil || op.GetPatch() != nil || op.GetEnqueue() != nil
}
