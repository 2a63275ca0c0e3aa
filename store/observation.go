package store

import (
	"bytes"
	"cmp"
	"runtime"

	"google.golang.org/protobuf/encoding/protowire"

	"trivet/internal/trivetpb"
	"trivet/store/internal/indextree"
	"trivet/store/internal/keyindex"
)

// A checked read returns a comparison that holds while the keys that the read covered are unchanged. The comparison
// carries their number and a digest of their names and revisions, which the transaction computes again. The state
// thus keeps nothing about reads, and a check needs no history. A digest is used rather than the revision of the
// read because a restore can replace keys with others of lower revisions.

// MaxCheckedKeys is the maximum number of keys in one check. It is part of the state machine and must never change.
const MaxCheckedKeys = 100_000

// The work of a check beyond that of visiting its keys. It is part of the state machine and must never change.
const (
	// entryCheckWork is for each index entry, whose document is somewhere else in memory.
	entryCheckWork = 3
	// spanCheckWork is for finding the ends of one range of entries.
	spanCheckWork = 32
)

// observer sums up the keys of an observation. It stops once it has seen more than limit keys.
type observer struct{ limit, count, digest uint64 }

func (o *observer) add(c *keyindex.Chain, v *keyindex.Version) (more bool) {
	o.count++
	o.digest += mix(hashItem, textHash(c.Key()), v.Mod)
	return o.count <= o.limit
}

// observe sums up a range of keys or, unless x is nil, the entries of x. The caller must check the budget.
func (r *reading) observe(keys *trivetpb.KeyRange, x *index, entries *trivetpb.EntryRange, limit uint64) observer {
	o := observer{limit: limit}
	visit := func(c *keyindex.Chain, v *keyindex.Version) bool {
		return r.budget.walk(uint64(len(c.Key()))/comparedAsKey) && o.add(c, v)
	}
	if x == nil {
		r.scan(keys, false, visit)
		return o
	}
	start, end := keyindex.NewChain(string(entries.StartKey)), keyindex.NewChain(string(entries.EndKey))
	for rest := entries.Prefixes; len(rest) > 0 && r.budget.walk(spanCheckWork); {
		prefix, n := protowire.ConsumeBytes(rest) // checkObservation has parsed them
		rest = rest[n:]
		from := x.entries.Rank(indextree.Entry{Values: string(prefix) + string(entries.StartValues), Chain: start})
		to := x.entries.Rank(indextree.Entry{Values: string(prefix) + string(entries.EndValues), Chain: end})
		for cursor := x.entries.Cursor(); from < to; from++ {
			c := cursor.At(from).Chain
			r.budget.charge(entryCheckWork)
			if v := r.at(c); !r.budget.walk(1) || v != nil && !visit(c, v) { // a stale entry has no version
				return o
			}
		}
	}
	return o
}

// unchanged evaluates a comparison with an observation. The result is invalid if the budget is exhausted.
func (r *reading) unchanged(c *trivetpb.Compare) bool {
	var x *index
	seen := c.Unchanged
	if seen.Entries != nil {
		i, ok := findIndex(r.indexes, seen.Entries.Index)
		if !ok {
			return false
		}
		x = r.indexes[i]
		// Permissions and overdue keys follow from the range, so it must cover all of the index's documents.
		keys := PrefixRange(x.spec.Prefix)
		if x.state != trivetpb.SnapshotIndex_READY || x.digest != seen.Entries.Definition ||
			!bytes.Equal(keys.Start, c.Range.Start) || !bytes.Equal(keys.End, c.Range.End) {
			return false
		}
	}
	now := r.observe(c.Range, x, seen.Entries, seen.Count)
	return now.count == seen.Count && now.digest == seen.Digest
}

// Observe returns a comparison that holds while a range has the keys that it has in the View, with the same revisions.
// It fails if there are more than MaxCheckedKeys.
func (v *View) Observe(keys *trivetpb.KeyRange) (*trivetpb.Compare, *trivetpb.Problem) {
	return v.comparison(keys, nil, nil)
}

func (v *View) comparison(keys *trivetpb.KeyRange, x *index, entries *trivetpb.EntryRange) (*trivetpb.Compare, *trivetpb.Problem) {
	v.mustBeOpen()
	defer runtime.KeepAlive(v)
	o := v.observe(keys, x, entries, MaxCheckedKeys)
	if o.count > MaxCheckedKeys {
		return nil, TooManyToCheck()
	}
	return &trivetpb.Compare{Range: keys, Unchanged: &trivetpb.Observation{Count: o.count, Digest: o.digest, Entries: entries}}, nil
}

// TooManyToCheck returns the problem of a checked read that covers more than MaxCheckedKeys.
func TooManyToCheck() *trivetpb.Problem {
	p := problemf(trivetpb.Code_TOO_LARGE, "the read covers more than %d keys, which is too many for a transaction to check: narrow it, or keep a counter instead of counting", MaxCheckedKeys)
	p.Limit = MaxCheckedKeys
	return p
}

// covered returns the entries on which a page of a valid query depends. last is the page's last entry, as the
// query's matches have it, or the zero Entry if the page is the last one.
func (x *index) covered(q IndexQuery, last indextree.Entry) *trivetpb.EntryRange {
	prefixes, startValues, endValues, _ := x.bounds(q)
	if q.In == nil { // the positions of such a query include the values of Equal
		prefixes, startValues, endValues = []string{""}, prefixes[0]+startValues, prefixes[0]+endValues
	}
	start, end := entryBound{values: startValues}, entryBound{values: endValues}
	if q.NoCount {
		resume, _ := x.resumeAt(q)
		switch {
		case resume.Chain == nil:
		case q.Reverse:
			end = minBound(end, entryBound{resume.Values, resume.Chain.Key()})
		default:
			start = maxBound(start, entryBound{resume.Values, resume.Chain.Key()})
		}
		switch {
		case last.Chain == nil:
		case q.Reverse:
			start = entryBound{last.Values, last.Chain.Key()}
		default:
			end = entryBound{last.Values, last.Chain.Key() + "\x00"}
		}
	}
	entries := &trivetpb.EntryRange{
		Index: x.spec.Name, Definition: x.digest,
		StartValues: []byte(start.values), StartKey: []byte(start.key), EndValues: []byte(end.values), EndKey: []byte(end.key),
	}
	for _, prefix := range prefixes {
		entries.Prefixes = protowire.AppendString(entries.Prefixes, prefix)
	}
	return entries
}

// entryBound is a position in an index. An empty key precedes all entries with the same values.
type entryBound struct{ values, key string }

func (b entryBound) less(c entryBound) bool {
	return cmp.Or(cmp.Compare(b.values, c.values), cmp.Compare(b.key, c.key)) < 0
}

func minBound(b, c entryBound) entryBound {
	if b.less(c) {
		return b
	}
	return c
}

func maxBound(b, c entryBound) entryBound {
	if b.less(c) {
		return c
	}
	return b
}

// maxBoundBytes limits a prefix or bound of an EntryRange, which has at most one truncated value for each field.
const maxBoundBytes = maxIndexFields*indextree.MaxValuesBytes + 1

// checkObservation validates a comparison that may have an observation.
func checkObservation(c *trivetpb.Compare) *trivetpb.Problem {
	if c.Unchanged == nil {
		return nil
	}
	e := c.Unchanged.Entries
	valid := c.Range != nil && c.Target == 0 && c.Relation == 0 && c.Number == 0 && len(c.Value) == 0 && !c.OrMissing &&
		c.Unchanged.Count <= MaxCheckedKeys &&
		max(len(e.GetStartValues()), len(e.GetEndValues())) <= maxBoundBytes && max(len(e.GetStartKey()), len(e.GetEndKey())) <= MaxKeyBytes+1
	for rest, prefixes := e.GetPrefixes(), 0; valid && len(rest) > 0; prefixes++ {
		prefix, n := protowire.ConsumeBytes(rest)
		valid, rest = n > 0 && len(prefix) <= maxBoundBytes && prefixes < MaxInValues, rest[max(n, 0):]
	}
	if !valid {
		return problemf(trivetpb.Code_BAD_REQUEST, `"unchanged" is not the "check" of a read`)
	}
	return nil
}
