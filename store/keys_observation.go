package store

import (
	"bytes"
	"cmp"
	"iter"
	"runtime"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/indextree"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/levels"
	"trivet/store/internal/statehash"
)

// A checked read returns a comparison that holds while the keys that the read covered are unchanged. The comparison
// carries their number and a digest of their items, which the transaction computes again. The state
// thus keeps nothing about reads, and a check needs no history. A digest is used rather than the revision of the
// read because a restore can replace keys with others of lower revisions.
//
// Below levels.WholeChecks, the digest covers only names and revisions, and the next page is not covered. Such a check
// fails once the level has risen, because its digest differs, and its caller reads again. The exception is that of an
// empty page, which means the same at every level.

// MaxCheckedKeys is the maximum number of keys in one check. It is part of the state machine and must never change.
const MaxCheckedKeys = 100_000

// The work of a check beyond that of visiting its keys. It is part of the state machine and must never change.
const (
	// entryCheckWork is for each index entry, whose document is somewhere else in memory.
	entryCheckWork = 3
	// spanCheckWork is for finding the ends of one range of entries.
	spanCheckWork = 32
	// itemCheckWork is for hashing an item. Only one of at most keyindex.MaxRecord bytes can lack a cached hash. Which
	// ones do differs between members, so all are charged.
	itemCheckWork = 1 + keyindex.MaxRecord/hashedPerWork
)

// maxStaleChecked is the number of stale index entries that a command may pass in one range. They cannot be skipped
// by rank, so a command that meets more is deferred until background work has removed them. It is part of the state
// machine and must never change.
const maxStaleChecked = 1 << 14

// observe returns the number and the digest of the keys in a range or, unless x is nil, in the entries of x. It stops
// once it has seen more than limit keys. The caller must check the budget.
func (r *reading) observe(keys *trivetpb.KeyRange, x *index, entries *trivetpb.EntryRange, limit uint64) (count, digest uint64) {
	whole := r.level >= levels.WholeChecks
	visit := func(c *keyindex.Chain, v *keyindex.Version) bool {
		if !r.budget.walk(uint64(len(c.Key())) / comparedAsKey) {
			return false
		}
		if count++; whole {
			r.budget.charge(itemCheckWork)
			digest += hashOf(c.Key(), v)
		} else {
			digest += statehash.Mix(statehash.Item, statehash.OfText(c.Key()), v.Mod)
		}
		return count <= limit
	}
	switch {
	case x != nil:
		r.scanEntries(x, entries.Prefixes, entries, visit)
	case whole:
		r.scanLive(keys, visit)
	default:
		r.scan(keys, false, visit)
	}
	return count, digest
}

// scanEntries calls visit for the document of each entry that has one of the prefixes and is within the bounds, until
// visit returns false or the budget is exhausted.
func (r *reading) scanEntries(x *index, prefixes []byte, bounds *trivetpb.EntryRange, visit func(*keyindex.Chain, *keyindex.Version) bool) {
	start, end := keyindex.NewChain(string(bounds.StartKey)), keyindex.NewChain(string(bounds.EndKey))
	for stale := 0; len(prefixes) > 0 && r.budget.walk(spanCheckWork); {
		prefix, n := protowire.ConsumeBytes(prefixes) // checkObservation has parsed them
		prefixes = prefixes[n:]
		from := x.entries.Rank(indextree.Entry{Values: string(prefix) + string(bounds.StartValues), Chain: start})
		to := x.entries.Rank(indextree.Entry{Values: string(prefix) + string(bounds.EndValues), Chain: end})
		for cursor := x.entries.Cursor(); from < to; from++ {
			c := cursor.At(from).Chain
			v := r.at(c) // a stale entry has no version
			if stale += int(cast.Bit(v == nil)); stale > maxStaleChecked && r.writer != nil && r.level >= levels.WholeChecks {
				r.budget.light = true // the work so far exceeds lightWork, so this defers the command
			}
			r.budget.charge(entryCheckWork)
			if !r.budget.walk(1) || v != nil && !visit(c, v) {
				return
			}
		}
	}
}

// hasNextPage reports whether any key follows a page that had a next page. Which keys follow does not matter, so
// changes beyond the page cause no conflict until they leave it as the last one.
func (r *reading) hasNextPage(seen *trivetpb.Observation, x *index) (found bool) {
	r.scanNextPage(seen, x, func(*keyindex.Chain, *keyindex.Version) bool { found = true; return false })
	return found
}

func (r *reading) scanNextPage(seen *trivetpb.Observation, x *index, visit func(*keyindex.Chain, *keyindex.Version) bool) {
	if x == nil {
		r.scanLive(seen.NextKeys, visit)
	} else {
		r.scanEntries(x, seen.Entries.Prefixes, seen.NextEntries, visit)
	}
}

func hadNextPage(seen *trivetpb.Observation) bool {
	return seen.GetNextKeys() != nil || seen.GetNextEntries() != nil
}

// indexOf returns the index that a check has observed, which is nil if it has observed a range of keys. ok is false
// if that index is gone, so that the check fails.
func (r *reading) indexOf(c *trivetpb.Compare) (x *index, ok bool) {
	entries := c.Unchanged.Entries
	if entries == nil {
		return nil, true
	}
	i, ok := findIndex(r.indexes, entries.Index)
	if !ok {
		return nil, false
	}
	x = r.indexes[i]
	// Permissions and overdue keys follow from the range, so it must cover all of the index's documents.
	keys := PrefixRange(x.spec.Prefix)
	return x, x.state == trivetpb.SnapshotIndex_READY && x.digest == entries.Definition &&
		bytes.Equal(keys.Start, c.Range.Start) && bytes.Equal(keys.End, c.Range.End)
}

// checksIn yields the valid checks of a transaction, and of those in both of its branches.
func checksIn(op *trivetpb.Op) iter.Seq[*trivetpb.Compare] {
	return func(yield func(*trivetpb.Compare) bool) {
		for _, c := range op.GetTxn().GetIf() {
			if c.GetUnchanged() != nil && checkObservation(c) == nil && !yield(c) {
				return
			}
		}
		for _, inner := range slices.Concat(op.GetTxn().GetThen(), op.GetTxn().GetElse()) {
			for c := range checksIn(inner) {
				if !yield(c) {
					return
				}
			}
		}
	}
}

// scanChecked visits the documents of the index entries that decide a check, and the keys after its page up to the
// first that stays. visit says whether a key is about to be deleted, and whether to proceed. scanChecked reports whether
// it has visited them all.
func (r *reading) scanChecked(c *trivetpb.Compare, visit func(key string) (leaves, proceed bool)) bool {
	x, ok := r.indexOf(c)
	if !ok {
		return true
	}
	seen, proceed := c.Unchanged, true
	until := func(staying uint64) func(*keyindex.Chain, *keyindex.Version) bool {
		return func(c *keyindex.Chain, _ *keyindex.Version) bool {
			var leaves bool
			leaves, proceed = visit(c.Key())
			staying -= cast.Bit(!leaves)
			return proceed && staying > 0
		}
	}
	if x != nil {
		r.scanEntries(x, seen.Entries.Prefixes, seen.Entries, until(seen.Count+1))
	}
	if proceed && hadNextPage(seen) {
		r.scanNextPage(seen, x, until(1))
	}
	return proceed && r.budget.walk(0)
}

// unchanged evaluates a comparison with an observation. The result is invalid if the budget is exhausted.
func (r *reading) unchanged(c *trivetpb.Compare) bool {
	seen := c.Unchanged
	x, ok := r.indexOf(c)
	if !ok {
		return false
	}
	count, digest := r.observe(c.Range, x, seen.Entries, seen.Count)
	return count == seen.Count && digest == seen.Digest && (!hadNextPage(seen) || r.hasNextPage(seen, x))
}

// Observe returns a comparison that holds while a range has the items that it has in the View and, unless next is nil,
// while the range next has any key. It fails if there are more than MaxCheckedKeys.
func (v *View) Observe(keys, next *trivetpb.KeyRange) (*trivetpb.Compare, *trivetpb.Problem) {
	return v.comparison(keys, nil, &trivetpb.Observation{NextKeys: next})
}

// comparison completes an observation that has its ranges.
func (v *View) comparison(keys *trivetpb.KeyRange, x *index, seen *trivetpb.Observation) (*trivetpb.Compare, *trivetpb.Problem) {
	v.mustBeOpen()
	defer runtime.KeepAlive(v)
	if v.level < levels.WholeChecks {
		seen.NextKeys, seen.NextEntries = nil, nil
	}
	if seen.Count, seen.Digest = v.observe(keys, x, seen.Entries, MaxCheckedKeys); seen.Count > MaxCheckedKeys {
		return nil, TooManyToCheck()
	}
	return &trivetpb.Compare{Range: keys, Unchanged: seen}, nil
}

// TooManyToCheck returns the problem of a checked read that covers more than MaxCheckedKeys.
func TooManyToCheck() *trivetpb.Problem {
	p := trivetpb.Problemf(trivetpb.Code_TOO_LARGE, "the read covers more than %d keys, which is too many for a transaction to check: narrow it, or keep a counter instead of counting", MaxCheckedKeys)
	p.Limit = MaxCheckedKeys
	return p
}

// covered returns the entries on which a page of a valid query depends. last is the page's last entry, as the
// query's matches have it, or the zero Entry if the page is the last one.
func (x *index) covered(q *IndexQuery, plan queryPlan, last indextree.Entry) *trivetpb.Observation {
	seen := new(trivetpb.Observation)
	prefixes, startValues, endValues := plan.prefixes, plan.start, plan.end
	if plan.merged == 0 { // the positions of such a query include the values of the fields that it fixes
		prefixes, startValues, endValues = []string{""}, prefixes[0]+startValues, prefixes[0]+endValues
	}
	start, end := entryBound{values: startValues}, entryBound{values: endValues}
	if q.NoCount {
		resume, _ := x.resumeAt(q, plan.merged)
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
			edge := entryBound{last.Values, last.Chain.Key()}
			start, seen.NextEntries = edge, entriesBetween(start, edge)
		default:
			edge := entryBound{last.Values, last.Chain.Key() + "\x00"}
			end, seen.NextEntries = edge, entriesBetween(edge, end)
		}
	}
	seen.Entries = entriesBetween(start, end)
	seen.Entries.Index, seen.Entries.Definition = x.spec.Name, x.digest
	for _, prefix := range prefixes {
		seen.Entries.Prefixes = protowire.AppendString(seen.Entries.Prefixes, shortBound(prefix))
	}
	return seen
}

func entriesBetween(start, end entryBound) *trivetpb.EntryRange {
	return &trivetpb.EntryRange{
		StartValues: []byte(shortBound(start.values)), StartKey: []byte(start.key), EndValues: []byte(shortBound(end.values)), EndKey: []byte(end.key),
	}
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

// maxBoundBytes limits a prefix or bound of an EntryRange. Apply enforces it, so it must never change.
const maxBoundBytes = fewIndexFields*indextree.MaxValuesBytes + 1

// shortBound truncates a prefix or bound. It is then still longer than any entry, so it sorts the same.
func shortBound(values string) string { return values[:min(len(values), maxBoundBytes)] }

// checkObservation validates a comparison that may have an observation.
func checkObservation(c *trivetpb.Compare) *trivetpb.Problem {
	if c.Unchanged == nil {
		return nil
	}
	e, nextKeys, nextEntries := c.Unchanged.Entries, c.Unchanged.NextKeys, c.Unchanged.NextEntries
	valid := c.Range != nil && c.Target == 0 && c.Relation == 0 && c.Number == 0 && len(c.Value) == 0 && !c.OrMissing &&
		c.Unchanged.Count <= MaxCheckedKeys && validBounds(e) && validBounds(nextEntries) &&
		(nextKeys == nil || e == nil && checkRange(nextKeys) == nil) && (nextEntries == nil || e != nil)
	for rest, prefixes := e.GetPrefixes(), 0; valid && len(rest) > 0; prefixes++ {
		prefix, n := protowire.ConsumeBytes(rest)
		valid, rest = n > 0 && len(prefix) <= maxBoundBytes && prefixes < MaxInValues, rest[max(n, 0):]
	}
	if !valid {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, `"unchanged" is not the "check" of a read`)
	}
	return nil
}

func validBounds(e *trivetpb.EntryRange) bool {
	return max(len(e.GetStartValues()), len(e.GetEndValues())) <= maxBoundBytes && max(len(e.GetStartKey()), len(e.GetEndKey())) <= MaxKeyBytes+1
}
