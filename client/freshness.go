package client

import (
	"math"
	"strconv"
	"time"

	"trivet/internal/trivetpb"
)

// A read that is weaker than linearizable carries the highest revision that the client has seen, and the member
// waits until it has applied that revision. This gives read-your-writes and monotonic reads on any member. Only
// AnyState omits it.

// freshness is the consistency level of a batcher's reads. It excludes the client's last seen revision, so that
// reads started at different revisions can share a batch.
type freshness struct {
	class     freshnessClass
	staleness time.Duration
	// unseenRevision is a minimum revision that is higher than any the client has seen, or 0. The cluster may never
	// reach it, so other reads must not share the batch.
	unseenRevision uint64
	// lists selects a separate batcher for lists, so that gets do not wait for these slower reads.
	lists bool
	// queries, with lists, selects another batcher for the queries of indexes.
	queries bool
	// large selects a separate batcher for the reads whose results have exceeded resultBytes.
	large bool
}

type freshnessClass uint8

const (
	linearizable freshnessClass = iota
	boundedBy
	atLeastRevision
	anyState
)

// query returns the query parameters for this consistency level. seen is the highest revision that the client
// has seen.
func (f freshness) query(seen uint64) (q queryOf) {
	min := max(f.unseenRevision, seen)
	switch f.class {
	case linearizable:
		min = f.unseenRevision
	case boundedBy:
		q.add("consistency", "bounded")
		q.add("max_staleness", f.staleness.String())
	case atLeastRevision:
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

// freshness validates the options and returns the consistency level that they select. seen is the highest
// revision that the client has seen.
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
		f.class = atLeastRevision
	}
	if p.session && p.minRevision > seen {
		f.unseenRevision = min(p.minRevision, math.MaxInt64)
	}
	return f, nil
}

func (p *params) asksFreshness() bool {
	return p.linearizable || p.bounded || p.session || p.stale || p.anyState
}

// addFreshness adds the consistency level to a query. It omits the default, which the server shares and which
// could conflict with a cursor's level.
func (p *params) addFreshness(op string, seen uint64, q *queryOf) *Error {
	f, e := p.freshness(func() string { return op }, seen)
	if e == nil {
		*q = append(*q, f.query(seen)...)
	}
	return e
}

// addRead adds the consistency level and AtRevision to a query.
func (p *params) addRead(op string, seen uint64, q *queryOf) *Error {
	if p.hasRevision {
		if p.revision == 0 {
			return refusal(op, trivetpb.Code_BAD_REQUEST, "AtRevision requires a revision of at least 1")
		}
		q.add("revision", strconv.FormatUint(p.revision, 10))
	}
	return p.addFreshness(op, seen, q)
}
