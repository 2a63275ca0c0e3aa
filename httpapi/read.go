package httpapi

import (
	"strconv"
	"time"

	"trivet/raftnode"
	"trivet/store"
	"trivet/trivetpb"
)

// readParams are the parameters that every read takes.
var readParams = []string{"consistency", "max_staleness", "min_revision"}

// consistencies are the names in docs/http-api.md.
var consistencies = map[raftnode.Consistency]string{
	raftnode.Linearizable: "linearizable",
	raftnode.Bounded:      "bounded",
	raftnode.Session:      "session",
	raftnode.Stale:        "stale",
}

// parseRead parses how fresh the read must be. It refuses contradictions: max_staleness with
// linearizable (which is fresher than any bound) or with stale (which has no bound), and
// min_revision with stale.
func parseRead(q *query) (raftnode.ReadOptions, *trivetpb.Problem) {
	o := raftnode.ReadOptions{Consistency: raftnode.Linearizable}
	name, named := q.get("consistency")
	if named {
		known := false
		for c, n := range consistencies {
			if n == name {
				o.Consistency, known = c, true
			}
		}
		if !known {
			return o, badRequest("parameter consistency must be linearizable, bounded, session or stale")
		}
	}
	staleness, hasStaleness, p := q.duration("max_staleness")
	if p != nil {
		return o, p
	}
	revision, hasRevision, p := q.uint("min_revision", 0, maxNumber)
	if p != nil {
		return o, p
	}
	o.MaxStaleness, o.MinRevision = staleness, revision
	switch {
	case o.Consistency == raftnode.Bounded && !hasStaleness:
		return o, badRequest("consistency=bounded needs max_staleness")
	case o.Consistency == raftnode.Session && !hasRevision:
		return o, badRequest("consistency=session needs min_revision")
	case hasStaleness && (o.Consistency == raftnode.Linearizable || o.Consistency == raftnode.Stale):
		return o, badRequest("max_staleness requires consistency=bounded or session")
	case hasRevision && o.Consistency == raftnode.Stale:
		return o, badRequest("min_revision cannot be used with consistency=stale; use session")
	case hasStaleness:
		// A session read with max_staleness is a bounded read that also waits for the revision.
		// Every read with min_revision does that.
		o.Consistency = raftnode.Bounded
	}
	return o, nil
}

// parseRevision parses ?revision=, 0 if it is not given.
func parseRevision(q *query) (uint64, *trivetpb.Problem) {
	n, _, p := q.uint("revision", 1, maxNumber)
	return n, p
}

// setFreshness sets the headers that say how the read was served, and how old the state can be. It
// must be called after everything was read: the state ages between the proof and the answer, and
// the header is an upper bound. The bound of a bounded read is an upper bound as well, because the
// read was proven to have everything that was acknowledged that long before it began.
func (c *call) setFreshness() {
	proof := &c.proof
	c.set("Trivet-Consistency", consistencies[proof.Consistency])
	staleness := "unknown"
	switch {
	case proof.Consistency == raftnode.Linearizable:
		staleness = "0"
	case proof.Proven:
		age := time.Since(proof.AsOf)
		if bound, _, _ := c.query.duration("max_staleness"); proof.Consistency == raftnode.Bounded && bound > 0 {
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

// viewFor is view for an operation, which must not see overdue keys in the present.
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
