package httpapi

import (
	"trivet/internal/server/gate"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
)

// awaitExpiry waits until the overdue keys that op could see are deleted. It must be called after awaitRead.
func (c *call) awaitExpiry(op *trivetpb.Op) *trivetpb.Problem {
	if op == nil || !c.srv.gate.MayBeOverdue(c.proof) {
		return nil
	}
	return c.srv.gate.AwaitExpiry(c.begin(), c.proof, op)
}

// awaitKeyRead is awaitRead and awaitExpiry for one key.
func (c *call) awaitKeyRead(o raftnode.ReadOptions, key string) *trivetpb.Problem {
	if p := c.awaitRead(o); p != nil || !c.srv.gate.MayBeOverdue(c.proof) {
		return p
	}
	return c.awaitExpiry(gate.Reading(&trivetpb.KeyRange{Start: []byte(key), End: []byte(key + "\x00")}))
}

// awaitExpiry waits until no read of the batch can see an overdue key. Gets share their wait and go first,
// so that they do not fail because of a large range.
func (b *batchRun) awaitExpiry(c *call) {
	gets := &trivetpb.TxnOp{}
	for _, place := range b.reads {
		if op := b.ops[place].Op; op.GetGet() != nil {
			gets.Then = append(gets.Then, op)
		}
	}
	ofGets := c.awaitExpiry(&trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: gets}})
	for _, place := range b.reads {
		p := ofGets
		if op := b.ops[place].Op; op.GetGet() == nil {
			p = c.awaitExpiry(op)
		}
		if p != nil {
			b.results[place] = &trivetpb.Result{Problem: p}
		}
	}
}
