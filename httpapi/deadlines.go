package httpapi

import (
	"trivet/httpapi/internal/request"
	"trivet/internal/gate"
	"trivet/raftnode"
	"trivet/store"
	"trivet/trivetpb"
)

// awaitExpiry follows awaitRead, and waits until op can see no overdue key.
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

// withoutOverdue closes a view, and returns a later one in which no overdue document affects the query.
func (c *call) withoutOverdue(v *store.View, index string, q request.IndexQuery) (*store.View, *trivetpb.Problem) {
	prefix := gate.Reading(store.PrefixRange(v.IndexSpec(index).Prefix))
	v.Close()
	var err error
	p := c.srv.gate.ExpireAll(c.begin(), c.proof, func(unixMS uint64) []string {
		keys := c.srv.node.Store().Overdue(unixMS, prefix) // before the view, so that it has no others
		if v, err = c.openView(0); err != nil || len(keys) == 0 {
			return nil
		}
		if matches, ok := v.OverdueMatches(unixMS, index, q.IndexQuery, q.Count); ok {
			keys = matches
		}
		if len(keys) > 0 {
			v.Close()
		}
		return keys
	})
	if p != nil {
		return nil, p
	}
	if err != nil {
		return nil, c.srv.problemOf(err, false)
	}
	c.revision = v.Revision()
	if _, p := c.readableIndex(v); p != nil { // it may have been replaced
		v.Close()
		return nil, p
	}
	return v, nil
}
