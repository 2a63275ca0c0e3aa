package store

import (
	"slices"
	"strings"

	"trivet/internal/jsondoc"
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/indextree"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/levels"
	"trivet/store/internal/statehash"
)

// Limits of indexes. Apply enforces them, so they must never change.
const (
	MaxIndexes        = 64
	maxIndexesPerKey  = 8
	maxIndexNameBytes = 128
	// An index has up to maxIndexFields fields, and below levels.SixFields up to fewIndexFields.
	maxIndexFields, fewIndexFields = 6, 4
	// maxIndexedBytes limits the total size of the field values in one index entry.
	maxIndexedBytes = 1024
	// maxIndexedElements limits an indexed array, and maxIndexedArrayBytes the values of all its entries.
	maxIndexedElements   = 64
	maxIndexedArrayBytes = 8 << 10
	// indexEntryOverheadBytes is the most that the quota charges for an entry beyond its key and values.
	indexEntryOverheadBytes = 128
)

// From levels.IndexOptions, an entry is charged twice its values, which covers a half-empty page, and
// packedEntryBytes. An entry of a document larger than reparsedBytes is also charged cachedEntryBytes.
const (
	packedEntryBytes = 24
	cachedEntryBytes = 48
	reparsedBytes    = 1024
)

// index is a declared index. Its entries are derived from the documents: they are not keys, and a
// snapshot holds only their checksum.
type index struct {
	*indexDefinition
	indexStatus
	// entries does not keep its chains alive: see the invariant of package indextree.
	entries *indextree.Tree
	// cached holds the indexed values of the documents larger than reparsedBytes, except for those whose values
	// are absent. Smaller documents are parsed again when they change. The map belongs to the writer, and is
	// never iterated.
	cached map[*keyindex.Chain]string
	// quotaBytes maps the prefix of each quota that counts index entries to the bytes that this index adds to
	// it. It belongs to the writer.
	quotaBytes map[string]uint64
	// frozen is a copy of the index for Views; nil until one needs it.
	frozen *index
}

// indexStatus is the replicated part of an index that changes.
type indexStatus struct {
	state trivetpb.SnapshotIndex_State
	// cursor is the last key that the build has indexed, or the key at which it failed. It is empty before the
	// build reaches its first key, and once the index is ready.
	cursor  string
	failure trivetpb.Code
	indexTotals
}

type indexTotals struct {
	recordedTotals
	// documents counts the keys with entries. packedBytes never exceeds bytes, so an upgrade cannot
	// fill a store. Both are maintained at every level.
	documents, packedBytes uint64
}

// recordedTotals is the part of indexTotals in snapshots and the hash.
type recordedTotals struct{ count, skipped, bytes, checksum uint64 }

// charge returns the index's share of the quota.
func (t *indexTotals) charge(level uint64) uint64 {
	if level < levels.IndexOptions {
		return t.bytes
	}
	return t.packedBytes
}

// chargeIndexes recomputes the indexes' share of the quota.
func (st *state) chargeIndexes() {
	st.totals.indexBytes = 0
	for _, x := range st.indexes.all {
		st.totals.indexBytes += x.charge(st.Settings.Level)
	}
}

// newIndex returns an empty index that is being built. It retains the spec, which must be valid.
func newIndex(spec *trivetpb.IndexSpec) *index {
	return &index{indexDefinition: newDefinition(spec), entries: indextree.New(), cached: map[*keyindex.Chain]string{}, quotaBytes: map[string]uint64{}}
}

func (x *index) hash() uint64 {
	return statehash.Mix(statehash.Index, x.digest, uint64(x.state), statehash.OfText(x.cursor), uint64(x.failure), x.count, x.skipped, x.bytes, x.checksum)
}

func (x *index) building() bool { return x.state == trivetpb.SnapshotIndex_BUILDING }

// covers reports whether the index contains and constrains the key.
func (x *index) covers(key string) bool {
	return strings.HasPrefix(key, x.prefix) &&
		(x.state == trivetpb.SnapshotIndex_READY || x.building() && key <= x.cursor)
}

// indexed is what an index holds for a key. The zero value means that the key has no entries.
type indexed struct {
	values string // the result of valuesOf
	cached bool
}

// indexSource parses a version at most once for all indexes.
type indexSource struct {
	// scratch, if set, is reused for the values that compute returns. The caller must then not retain them.
	scratch  *[]byte
	version  *keyindex.Version
	document *jsondoc.Document
	budget   *budget

	charged, parsed, valid bool
}

// charge records the work of compute.
func (s *indexSource) charge(x *index) {
	s.budget.charge(documentWork(s.version.ValueLen(), int(cast.Bit(!s.charged)), len(x.fields)))
	s.charged = true
}

func (s *indexSource) large() bool { return s.version.ValueLen() > reparsedBytes }

// compute returns what x must hold for the live version.
func (s *indexSource) compute(x *index) indexed {
	s.charge(x)
	if !s.parsed {
		s.parsed, s.valid = true, s.document.Parse(s.version.Bytes())
	}
	values := x.valuesIn(s.scratch, s.document, s.valid)
	return indexed{values, values != absent && s.large()}
}

// held returns what x holds for a key that was last indexed at this version.
func (s *indexSource) held(x *index, c *keyindex.Chain) (held indexed) {
	switch {
	case !s.version.Live():
	case s.large():
		held.values, held.cached = x.cached[c]
	default:
		held = s.compute(x)
	}
	return held
}

func (a *applier) newSource(v *keyindex.Version) indexSource {
	return indexSource{version: v, document: &a.document, budget: a.budget}
}

func (a *applier) oldSource(v *keyindex.Version) indexSource {
	return indexSource{version: v, document: &a.indexes.oldDocument, budget: a.budget}
}

// add counts a key, or uncounts it if sign is -1.
func (t *indexTotals) add(def *indexDefinition, key string, held indexed, sign int64) {
	n := uint64(sign)
	if held.values == unindexable {
		t.skipped += n
	} else if held.values != absent {
		t.documents += n
	}
	for values := range def.entriesIn(held.values) {
		bytes := uint64(len(key) + len(values) + indexEntryOverheadBytes)
		t.count += n
		t.bytes += n * bytes
		t.packedBytes += n * min(bytes, uint64(2*len(values))+packedEntryBytes+cast.Bit(held.cached)*cachedEntryBytes)
		t.checksum += n * statehash.Mix(statehash.IndexEntry, statehash.OfText(key), statehash.OfText(values))
	}
}

// entryBytes returns what a quota charges for the entries of a key, from levels.IndexOptions.
func (def *indexDefinition) entryBytes(key string, held indexed) uint64 {
	var t indexTotals
	t.add(def, key, held, +1)
	return t.packedBytes
}

// uncharge removes all entries of an index from the quotas.
func (st *state) uncharge(x *index) {
	st.totals.indexBytes -= x.charge(st.Settings.Level)
	st.limits.unchargeIndex(x)
}

// setEntries replaces what an index holds for a key. If it returns false, no other key has any of the new
// values.
func (st *state) setEntries(x *index, c *keyindex.Chain, old, new indexed) (maybeDuplicate bool) {
	before := x.charge(st.Settings.Level)
	x.add(x.indexDefinition, c.Key(), old, -1)
	x.add(x.indexDefinition, c.Key(), new, +1)
	added := x.charge(st.Settings.Level) - before // wraps around if the charge shrinks
	st.totals.indexBytes += added
	st.limits.chargeEntries(x, c.Key(), added)
	for values := range x.entriesIn(old.values) {
		x.entries.Delete(indextree.Entry{Values: values, Chain: c})
	}
	for values := range x.entriesIn(new.values) {
		maybeDuplicate = x.entries.Insert(indextree.Entry{Values: values, Chain: c}) || maybeDuplicate
	}
	if new.cached {
		x.cached[c] = new.values
	} else if old.cached {
		delete(x.cached, c)
	}
	x.frozen, st.indexes.frozen = nil, nil
	return maybeDuplicate
}

// indexChange records a change of the current command, to check and undo it.
type indexChange struct {
	index    *index
	chain    *keyindex.Chain
	old, new indexed
	// encodedTwice is set, from levels.EncodedTwice, if the index is strict or unique and the value is a JSON
	// string that contains a document with one of the index's fields. The write is then rejected. The flag is
	// not part of new, so documents that are already stored keep their entries.
	encodedTwice bool
}

// indexSet has a bit for each position in indexRoom.all, of which there are at most MaxIndexes.
type indexSet uint64

func (s indexSet) has(i int) bool { return s>>i&1 != 0 }

// reindex updates the indexes after the live version v became the key's newest.
func (a *applier) reindex(c *keyindex.Chain, v *keyindex.Version) {
	if len(a.indexes.all) == 0 {
		return
	}
	old, new := a.oldSource(v.Prev()), a.newSource(v)
	var inner *jsondoc.Document
	unwrap := a.Settings.Level >= levels.EncodedTwice
	for i, x := range a.indexes.all {
		if !x.covers(c.Key()) {
			continue
		}
		if !new.charged && v.Prev().Live() && string(v.Prev().Bytes()) == string(v.Bytes()) {
			return
		}
		if a.indexes.unaffected.has(i) && old.large() == new.large() {
			// Work is part of the state machine, so it is charged as if the values had been compared.
			if new.charge(x); !old.large() {
				old.charge(x)
			}
			continue
		}
		change := indexChange{index: x, chain: c, old: old.held(x, c), new: new.compute(x)}
		if x.spec.Strict || x.spec.Unique {
			if unwrap {
				inner, unwrap = jsondoc.ObjectInString(v.Bytes()), false
			}
			change.encodedTwice = inner != nil && x.hasFieldIn(inner)
		}
		a.changeEntries(change)
	}
}

func (a *applier) changeEntries(change indexChange) {
	if x := change.index; change.old != change.new || change.encodedTwice {
		a.budget.charge(indexWork * max(1, x.countEntries(change.old.values), x.countEntries(change.new.values)))
		if a.setEntries(x, change.chain, change.old, change.new) && x.spec.Unique {
			a.indexes.maybeDuplicate = true
		}
		a.indexes.changes = append(a.indexes.changes, change)
	}
}

func (a *applier) undoIndexChanges() {
	for _, change := range slices.Backward(a.indexes.changes) {
		a.setEntries(change.index, change.chain, change.new, change.old)
	}
	for _, d := range a.indexes.removedStale {
		a.indexes.stale.Set(d.chain.Key(), d)
	}
	a.indexes.changes, a.indexes.erased, a.indexes.removedStale = a.indexes.changes[:0], a.indexes.erased[:0], a.indexes.removedStale[:0]
}

// holders returns the first two live keys that have an entry with these values.
func (x *index) holders(values string) (holders [2]*keyindex.Chain, n int) {
	cursor := x.entries.Cursor()
	for i := x.entries.Rank(indextree.Entry{Values: values}); i < x.entries.Len() && n < len(holders) && cursor.At(i).Values == values; i++ {
		if c := cursor.At(i).Chain; c.Newest().Live() {
			holders[n] = c
			n++
		}
	}
	return holders, n
}

// violation returns the reason why the index rejects a document whose entries were already inserted, or OK. It
// looks for duplicates only if maybeDuplicate is set, which means that this insertion or a later one may have
// met equal values.
func (x *index) violation(held indexed, maybeDuplicate bool) trivetpb.Code {
	switch {
	case held.values == unindexable && (x.spec.Unique || x.spec.Strict):
		return trivetpb.Code_NOT_INDEXABLE
	case !x.spec.Unique || !maybeDuplicate:
		return trivetpb.Code_OK
	}
	for values := range x.entriesIn(held.values) {
		if _, n := x.holders(values); n > 1 {
			return trivetpb.Code_NOT_UNIQUE
		}
	}
	return trivetpb.Code_OK
}

// duplicates yields the keys that share a value of a unique index that the current command has written.
func (room *indexRoom) duplicates(yield func(*keyindex.Chain) bool) {
	for _, change := range room.changes {
		x := change.index
		if x.violation(change.new, room.maybeDuplicate) != trivetpb.Code_NOT_UNIQUE {
			continue
		}
		for values := range x.entriesIn(change.new.values) {
			// Two holders suffice: with more, the command's own writes conflict with each other.
			holders, n := x.holders(values)
			for _, holder := range holders[:n] {
				if !yield(holder) {
					return
				}
			}
		}
	}
}

// violatesIndex checks the unique and strict indexes at the end of a command, so that a transaction can swap
// two values. The problem does not name the other key, which the caller may not be allowed to read.
func (room *indexRoom) violatesIndex() *trivetpb.Problem {
	for _, change := range room.changes {
		if reason := change.index.violation(change.new, room.maybeDuplicate); reason != trivetpb.Code_OK || change.encodedTwice {
			kind, name, why := "strict", change.index.spec.Name, indexFailures[reason]
			if change.index.spec.Unique {
				kind = "unique"
			}
			if change.encodedTwice {
				reason, why = trivetpb.Code_NOT_INDEXABLE, whyEncodedTwice
			} else if reason == trivetpb.Code_NOT_INDEXABLE {
				why = change.index.whyOmitted(change.chain.Newest().Bytes())
			}
			p := trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "%s index %q rejects key %q: %s", kind, name, change.chain.Key(), why)
			p.Reason, p.Index, p.Key = reason, name, []byte(change.chain.Key())
			return p
		}
	}
	return nil
}

var indexFailures = map[trivetpb.Code]string{
	trivetpb.Code_NOT_UNIQUE:     "another document has the same values",
	trivetpb.Code_NOT_INDEXABLE:  "the value is not valid JSON, or an indexed field has the wrong type or is too large",
	trivetpb.Code_QUOTA_EXCEEDED: "the index does not fit in the quota",
}

// entryBytesOf returns the size of a live key's index entries.
func (a *applier) entryBytesOf(c *keyindex.Chain) (bytes uint64) {
	source := a.oldSource(c.Newest())
	for x := range a.indexes.covering(c.Key()) {
		held := source.held(x, c)
		a.meter(x.countEntries(held.values))
		bytes += x.entryBytes(c.Key(), held)
	}
	return bytes
}

func (a *applier) countEntries(q *PrefixQuota, c *keyindex.Chain) {
	source := a.oldSource(c.Newest())
	for x := range a.indexes.covering(c.Key()) {
		held := source.held(x, c)
		a.meter(x.countEntries(held.values))
		bytes := x.entryBytes(c.Key(), held)
		q.UsedBytes += bytes
		x.quotaBytes[q.Prefix] += bytes
	}
}

// forgetEntries discards each index's record of the bytes that it adds to the prefix's quota.
func (room *indexRoom) forgetEntries(prefix string) {
	for _, x := range room.all {
		delete(x.quotaBytes, prefix)
	}
}
