package raftnode

import (
	"context"
	"slices"

	"trivet/internal/trivetpb"
)

// proposeOnFullDisks refuses restore chunks and commands that store values (storesValue), and proposes the
// rest. The quota cannot protect a full disk, because a write that it rejects is already in the log.
func (n *Node) proposeOnFullDisks(ctx context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
	refusal := &trivetpb.Problem{
		Code:   trivetpb.Code_OVERLOADED,
		Detail: "the members' disks are full: free space or delete keys; reads, deletes and lease renewals still work",
	}
	refused := func(c *trivetpb.Command) bool { return c.GetRestoreChunk() != nil || storesValue(c.GetOp()) }
	allowed := slices.DeleteFunc(slices.Clone(commands), refused)
	n.counters.refused.Add(uint64(len(commands) - len(allowed)))
	if len(allowed) == 0 {
		return nil, refusal
	}
	applied, err := n.proposer.EncodeAndCommit(ctx, allowed)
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

// storesValue reports whether op stores a value. A transaction that includes a job operation does not count, so
// that jobs can still be completed.
func storesValue(op *trivetpb.Op) bool {
	if txn := op.GetTxn(); txn != nil {
		ops := slices.Concat(txn.Then, txn.Else)
		return slices.ContainsFunc(ops, storesValue) && !slices.ContainsFunc(ops, func(op *trivetpb.Op) bool { return op.GetJob() != nil })
	}
	return op.GetPut() != nil || op.GetAdd() != nil || op.GetPatch() != nil || op.GetEnqueue() != nil
}
