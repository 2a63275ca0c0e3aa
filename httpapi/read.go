package httpapi

import (
	"strconv"
	"time"

	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// setFreshness sets Trivet-Consistency and Trivet-Staleness. It must follow the read, because the staleness is
// an upper bound and grows with the age of the proof. For a bounded read it is capped at max_staleness: the
// read includes every write acknowledged that long before it began.
func (c *call) setFreshness() {
	proof := &c.proof
	c.set("Trivet-Consistency", request.Consistencies[proof.Consistency])
	staleness := "unknown"
	switch {
	case proof.Consistency == raftnode.Linearizable:
		staleness = "0"
	case proof.Proven:
		age := time.Since(proof.AsOf)
		if bound, _, _ := c.query.Duration("max_staleness"); proof.Consistency == raftnode.Bounded && bound > 0 {
			age = min(age, bound)
		}
		ms := (age + time.Millisecond - 1) / time.Millisecond // rounded up, because it is an upper bound
		staleness = strconv.FormatInt(int64(ms), 10)
	}
	c.set("Trivet-Staleness", staleness)
}

// view waits until the store is as fresh as requested, and returns a view of it, at an old revision
// if one is given. The caller must close it.
func (c *call) view(o raftnode.ReadOptions, revision uint64) (*store.View, *trivetpb.Problem) {
	return c.viewFor(nil, o, revision)
}

// viewFor is like view. For a read of the current revision, it also waits until the overdue keys that op could
// see are deleted.
func (c *call) viewFor(op *trivetpb.Op, o raftnode.ReadOptions, revision uint64) (*store.View, *trivetpb.Problem) {
	p := c.awaitRead(o)
	if p == nil && revision == 0 {
		p = c.awaitExpiry(op)
	}
	if p == nil {
		p = c.reserveList()
	}
	if p != nil {
		return nil, p
	}
	v, err := c.openView(revision)
	if err != nil {
		return nil, c.srv.problemOf(err, false)
	}
	c.revision = v.Revision()
	return v, nil
}

// openView opens a view that may stay open while the response is written.
func (c *call) openView(revision uint64) (*store.View, error) {
	data := c.srv.node.Store()
	v, err := data.View(revision)
	if err == nil && c.conn != nil {
		data.Evictable(v, c.conn)
	}
	return v, err
}

// awaitFreshness waits for the requested freshness, for reads of unversioned state such as leases and locks. It
// records the response's revision first, so that the state read afterwards is at least as new.
func (c *call) awaitFreshness() *trivetpb.Problem {
	if p := request.NoPrecondition(c.r.Header); p != nil {
		return p
	}
	freshness, p := request.Freshness(&c.query)
	if p != nil {
		return p
	}
	if p := c.awaitRead(freshness); p != nil {
		return p
	}
	if p := c.reserveList(); p != nil {
		return p
	}
	if c.srv.node.Store().Loading() { // the wait for memory may have ended because the state was dropped for a snapshot load
		return store.NotLoaded()
	}
	c.revision = c.srv.node.Store().Revision()
	return nil
}

// awaitRead waits until the local store is as fresh as requested. The proof is kept for the response headers
// (setFreshness).
func (c *call) awaitRead(o raftnode.ReadOptions) *trivetpb.Problem {
	ctx := c.r.Context()
	if o.Consistency != raftnode.Stale { // stale reads wait for nothing
		ctx = c.begin()
	}
	proof, err := c.srv.node.AwaitRead(ctx, o)
	if err != nil {
		return c.srv.problemOf(err, false)
	}
	c.proof, c.fresh = proof, true
	return nil
}
