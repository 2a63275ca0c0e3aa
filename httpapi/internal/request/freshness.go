package request

import (
	"trivet/internal/trivetpb"
	"trivet/raftnode"
)

// ReadParams are the query parameters that select how fresh a read must be. Freshness parses them.
var ReadParams = []string{"consistency", "max_staleness", "min_revision"}

// Consistencies maps each consistency level to its name in ?consistency=.
var Consistencies = map[raftnode.Consistency]string{
	raftnode.Linearizable: "linearizable",
	raftnode.Bounded:      "bounded",
	raftnode.Session:      "session",
	raftnode.Stale:        "stale",
}

// Freshness parses how fresh the read must be. It refuses contradictions: max_staleness with
// linearizable (which is fresher than any bound) or with stale (which has no bound), and
// min_revision with stale.
func Freshness(q *Query) (raftnode.ReadOptions, *trivetpb.Problem) {
	o := raftnode.ReadOptions{Consistency: raftnode.Linearizable}
	name, named := q.Get("consistency")
	if named {
		known := false
		for c, n := range Consistencies {
			if n == name {
				o.Consistency, known = c, true
			}
		}
		if !known {
			return o, Invalid("parameter consistency must be linearizable, bounded, session or stale")
		}
	}
	staleness, hasStaleness, p := q.Duration("max_staleness")
	if p != nil {
		return o, p
	}
	revision, hasRevision, p := q.Uint("min_revision", 0, MaxNumber)
	if p != nil {
		return o, p
	}
	o.MaxStaleness, o.MinRevision = staleness, revision
	switch {
	case o.Consistency == raftnode.Bounded && !hasStaleness:
		return o, Invalid("consistency=bounded needs max_staleness")
	case o.Consistency == raftnode.Session && !hasRevision:
		return o, Invalid("consistency=session needs min_revision")
	case hasStaleness && (o.Consistency == raftnode.Linearizable || o.Consistency == raftnode.Stale):
		return o, Invalid("max_staleness requires consistency=bounded or session")
	case hasRevision && o.Consistency == raftnode.Stale:
		return o, Invalid("min_revision cannot be used with consistency=stale; use session")
	case hasStaleness:
		// A session read with max_staleness is a bounded read that also waits for the revision.
		// Every read with min_revision does that.
		o.Consistency = raftnode.Bounded
	}
	return o, nil
}

// Revision parses ?revision=, 0 if it is not given.
func Revision(q *Query) (uint64, *trivetpb.Problem) {
	n, _, p := q.Uint("revision", 1, MaxNumber)
	return n, p
}
