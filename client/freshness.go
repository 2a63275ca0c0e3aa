package client

import (
	"math"
	"strconv"
	"time"

	"trivet/trivetpb"
)

// How fresh reads must be, and how a request says so. A read that is weaker than linearizable names
// the highest revision that the client has seen, and the node waits until it has that. So a client
// sees its own writes and never goes back in time, whichever node answers. Only AnyState does
// without.

// freshness is how fresh the reads of a batcher must be. The revisions that the client has seen are
// not part of it, so that reads with different ones can share a batch.
type freshness struct {
	class     freshnessClass
	staleness time.Duration
	// beyond is a revision to wait for that the client has not seen; 0 for none. It may never come,
	// so other reads must not wait for it.
	beyond uint64
	// lists says that the batcher is for lists. They take longer than all other reads, and no get
	// should wait for one.
	lists bool
}

type freshnessClass uint8

const (
	linearizable freshnessClass = iota
	boundedBy
	upTo
	anyState
)

// query returns the query parameters for a client that has seen this revision.
func (f freshness) query(seen uint64) (q queryOf) {
	min := max(f.beyond, seen)
	switch f.class {
	case linearizable:
		min = f.beyond
	case boundedBy:
		q.add("consistency", "bounded")
		q.add("max_staleness", f.staleness.String())
	case upTo:
		if min == 0 {
			min = 1 // the revision of the empty store
		}
		q.add("consistency", "session")
	case anyState:
		q.add("consistency", "stale")
		return q
	}
	if min > 0 {
		q.add("min_revision", strconv.FormatUint(min, 10))
	}
	return q
}

// freshness returns the freshness that the options ask for, for a client that has seen this
// revision.
func (p *params) freshness(op func() string, seen uint64) (f freshness, e *Error) {
	switch {
	case p.linearizable && (p.bounded || p.stale || p.anyState):
		return f, refusal(op(), trivetpb.Code_BAD_REQUEST, "Linearizable cannot be combined with MaxStaleness, Stale or AnyState")
	case p.anyState && (p.bounded || p.stale || p.session):
		return f, refusal(op(), trivetpb.Code_BAD_REQUEST, "AnyState cannot be combined with MaxStaleness, MinRevision or Stale")
	case p.stale && p.bounded:
		return f, refusal(op(), trivetpb.Code_BAD_REQUEST, "Stale cannot be combined with MaxStaleness")
	case p.bounded && p.maxStaleness <= 0:
		return f, refusal(op(), trivetpb.Code_BAD_REQUEST, "MaxStaleness must be positive")
	}
	switch {
	case p.anyState:
		f.class = anyState
	case p.bounded:
		f.class, f.staleness = boundedBy, p.maxStaleness
	case (p.session && !p.linearizable) || p.stale:
		f.class = upTo
	}
	if p.session && p.minRevision > seen {
		f.beyond = min(p.minRevision, math.MaxInt64)
	}
	return f, nil
}

func (p *params) asksFreshness() bool {
	return p.linearizable || p.bounded || p.session || p.stale || p.anyState
}

// addFreshness adds the freshness to a query. The default is not added: it is the server's default
// too, and a cursor may have another.
func (p *params) addFreshness(op string, seen uint64, q *queryOf) *Error {
	f, e := p.freshness(func() string { return op }, seen)
	if e == nil {
		*q = append(*q, f.query(seen)...)
	}
	return e
}

// addRead adds freshness and revision.
func (p *params) addRead(op string, seen uint64, q *queryOf) *Error {
	if p.hasRevision {
		if p.revision == 0 {
			return refusal(op, trivetpb.Code_BAD_REQUEST, "AtRevision requires a revision of at least 1")
		}
		q.add("revision", strconv.FormatUint(p.revision, 10))
	}
	return p.addFreshness(op, seen, q)
}
