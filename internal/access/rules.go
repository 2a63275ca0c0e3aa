package access

import (
	"bytes"
	"slices"
	"strings"

	"trivet/internal/prefix"
	"trivet/internal/trivetpb"
)

// Shorter names for the schema's rule kinds and rights.
const (
	Keys    = trivetpb.AccessRule_KEYS
	Locks   = trivetpb.AccessRule_LOCKS
	Pools   = trivetpb.AccessRule_POOLS
	Indexes = trivetpb.AccessRule_INDEXES
	Enqueue = trivetpb.AccessRule_ENQUEUE

	None  = trivetpb.AccessRule_NONE
	Read  = trivetpb.AccessRule_READ
	Write = trivetpb.AccessRule_WRITE
)

type (
	Kind  = trivetpb.AccessRule_Kind
	Right = trivetpb.AccessRule_Right
)

// HasExactRules reports whether a rule of this kind can select a single name.
func HasExactRules(kind Kind) bool { return kind != Keys && kind != Locks }

// rule gives a right for all names that begin with prefix or, if exact, for that name only.
type rule struct {
	prefix string
	right  Right
	exact  bool
}

// rules holds the rules of one kind, sorted with exact names first and then longer prefixes, so the first match
// wins.
type rules []rule

func rulesOf(list []*trivetpb.AccessRule, kind Kind) rules {
	var rs rules
	for _, r := range list {
		if r.Kind == kind {
			rs = append(rs, rule{string(r.Prefix), r.Right, r.Exact})
		}
	}
	slices.SortFunc(rs, func(a, b rule) int {
		switch {
		case a.exact && !b.exact:
			return -1
		case b.exact && !a.exact:
			return 1
		case len(a.prefix) != len(b.prefix):
			return len(b.prefix) - len(a.prefix)
		}
		return strings.Compare(a.prefix, b.prefix)
	})
	return rs
}

// of returns the right for one name.
func (rs rules) of(name []byte) Right {
	for i := range rs {
		if p := rs[i].prefix; len(name) >= len(p) && string(name[:len(p)]) == p && (!rs[i].exact || len(name) == len(p)) {
			return rs[i].right
		}
	}
	return None
}

// over returns the minimum permission for the names in [start, end). An empty end is unbounded.
//
// The permission changes only at the boundaries of rules, so it suffices to check start and each boundary
// inside the range.
func (rs rules) over(start, end []byte) Right {
	least := rs.of(start)
	look := func(at []byte) {
		if bytes.Compare(at, start) > 0 && (len(end) == 0 || bytes.Compare(at, end) < 0) {
			least = min(least, rs.of(at))
		}
	}
	for _, r := range rs {
		look([]byte(r.prefix))
		if r.exact {
			look([]byte(r.prefix + "\x00"))
		} else if after := prefix.End(r.prefix); after != nil {
			look(after)
		}
	}
	return least
}
