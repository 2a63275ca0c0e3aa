package store

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/tidwall/btree"

	"trivet/internal/jsondoc"
	"trivet/store/internal/keyindex"
	"trivet/trivetpb"
)

// Limits of indexes. Apply enforces them, so they must never change.
const (
	MaxIndexes        = 64
	MaxIndexesPerKey  = 8
	MaxIndexNameBytes = 128
	MaxIndexFields    = 4
	// MaxIndexedBytes limits the indexed values of one document together.
	MaxIndexedBytes = 1024
	// IndexEntryOverheadBytes is what the quota charges for an entry beside its key and values.
	IndexEntryOverheadBytes = 128
)

// index is a declared index. Its entries are derived from the documents: they are not keys, and a
// snapshot holds only their checksum.
type index struct {
	*indexDefinition
	indexStatus
	entries *btree.BTreeG[indexEntry]
	// values has the values of each entry, or unindexable, so that no change parses the old document.
	// It belongs to the writer, and is never iterated.
	values map[*keyindex.Chain]string
	// frozen is a copy of the index for Views; nil until one needs it.
	frozen *index
}

// indexDefinition is immutable.
type indexDefinition struct {
	spec   *trivetpb.IndexSpec
	prefix string
	fields []jsondoc.Pointer
	digest uint64
}

// indexStatus is the replicated part of an index that changes.
type indexStatus struct {
	state trivetpb.SnapshotIndex_State
	// cursor is the last key that the build has indexed, or the key at which it failed.
	cursor  string
	failure trivetpb.Code
	indexTotals
}

type indexTotals struct{ count, skipped, bytes, checksum uint64 }

// indexEntry sorts by the encoded values of a document's fields, then by key.
type indexEntry struct {
	values string
	// chain is nil in a search's pivot, which sorts before all entries with its values.
	chain *keyindex.Chain
}

func compareEntries(a, b indexEntry) int {
	if order := strings.Compare(a.values, b.values); order != 0 {
		return order
	}
	if a.chain == nil || b.chain == nil {
		return cmp.Compare(bit(a.chain != nil), bit(b.chain != nil))
	}
	return strings.Compare(a.chain.Key(), b.chain.Key())
}

// Two results of valuesOf stand for documents without an entry. No encoding contains only 0xff.
const (
	// absent means that the key or one of the fields is missing, or that a field is null.
	absent = ""
	// unindexable means that the document is invalid, or a value has the wrong type or size.
	unindexable = "\xff"
)

// newIndex returns an empty index that is being built. It retains the spec, which must be valid.
func newIndex(spec *trivetpb.IndexSpec) *index {
	def := &indexDefinition{spec: spec, prefix: string(spec.Prefix)}
	def.digest = mix(hashIndex, textHash(spec.Name), textHash(def.prefix), bit(spec.Unique))
	for _, f := range spec.Fields {
		field, _ := jsondoc.ParsePointer(f.Field)
		def.fields = append(def.fields, field)
		def.digest = mix(hashIndex, def.digest, textHash(f.Field), uint64(f.Type), bit(f.FoldAscii))
	}
	less := func(a, b indexEntry) bool { return compareEntries(a, b) < 0 }
	return &index{
		indexDefinition: def,
		entries:         btree.NewBTreeGOptions(less, btree.Options{NoLocks: true}),
		values:          map[*keyindex.Chain]string{},
	}
}

func (x *index) hash() uint64 {
	return mix(hashIndex, x.digest, uint64(x.state), textHash(x.cursor), uint64(x.failure), x.count, x.skipped, x.bytes, x.checksum)
}

// covers reports whether the index contains and constrains the key.
func (x *index) covers(key string) bool {
	return strings.HasPrefix(key, x.prefix) &&
		(x.state == trivetpb.SnapshotIndex_READY || x.state == trivetpb.SnapshotIndex_BUILDING && key <= x.cursor)
}

// valuesOf returns the encoded values of a parsed document, absent or unindexable.
func (def *indexDefinition) valuesOf(d *jsondoc.Document, valid bool) string {
	if !valid {
		return unindexable
	}
	var buffer [128]byte
	encoded, complete := buffer[:0], true
	for i, field := range def.fields {
		value := d.Get(field)
		if value == nil || jsondoc.IsNull(value) {
			complete = false
		} else if encoded, valid = appendValue(encoded, def.spec.Fields[i], value); !valid {
			return unindexable
		}
	}
	switch {
	case len(encoded) > MaxIndexedBytes+2*len(def.fields): // the terminator of a text is free
		return unindexable
	case !complete:
		return absent
	}
	return string(encoded)
}

func appendValue(encoded []byte, f *trivetpb.IndexField, value []byte) ([]byte, bool) {
	switch f.Type {
	case trivetpb.IndexField_DECIMAL:
		return jsondoc.AppendDecimal(encoded, value)
	case trivetpb.IndexField_BOOLEAN:
		return jsondoc.AppendBoolean(encoded, value)
	case trivetpb.IndexField_TIME:
		return jsondoc.AppendTime(encoded, value)
	}
	return jsondoc.AppendText(encoded, value, f.FoldAscii)
}

// add counts a key's values, or uncounts them if sign is -1.
func (t *indexTotals) add(key, values string, sign int64) {
	switch n := uint64(sign); values {
	case absent:
	case unindexable:
		t.skipped += n
	default:
		t.count += n
		t.bytes += n * uint64(len(key)+len(values)+IndexEntryOverheadBytes)
		t.checksum += n * mix(hashIndexEntry, xxhash.Sum64String(key), xxhash.Sum64String(values))
	}
}

// setEntry gives a key new values in an index, and returns the old ones.
func (st *state) setEntry(x *index, c *keyindex.Chain, values string) (old string) {
	if old = x.values[c]; old == values {
		return old
	}
	st.totals.indexBytes -= x.bytes
	x.add(c.Key(), old, -1)
	x.add(c.Key(), values, +1)
	st.totals.indexBytes += x.bytes
	if old != absent && old != unindexable {
		x.entries.Delete(indexEntry{old, c})
	}
	if values != absent && values != unindexable {
		x.entries.Set(indexEntry{values, c})
	}
	if values == absent {
		delete(x.values, c)
	} else {
		x.values[c] = values
	}
	x.frozen, st.frozenIndexes = nil, nil
	return old
}

// indexChange records a change of the current command, to check and undo it.
type indexChange struct {
	index    *index
	chain    *keyindex.Chain
	old, new string
}

// reindex updates the indexes after the live version v became the key's newest.
func (a *applier) reindex(c *keyindex.Chain, v *keyindex.Version) {
	parsed, valid := false, false
	for _, x := range a.indexes {
		if !x.covers(c.Key()) {
			continue
		}
		if !parsed {
			if old := v.Prev(); old.Live() && string(old.Bytes()) == string(v.Bytes()) {
				return
			}
			parsed, valid = true, a.document.Parse(v.Bytes())
			a.budget.charge(documentWork(v.ValueLen(), 1, 0))
		}
		a.budget.charge(documentWork(v.ValueLen(), 0, len(x.fields)))
		a.changeEntry(x, c, x.valuesOf(&a.document, valid))
	}
}

func (a *applier) changeEntry(x *index, c *keyindex.Chain, values string) {
	if old := a.setEntry(x, c, values); old != values {
		a.budget.charge(indexWork)
		a.indexChanges = append(a.indexChanges, indexChange{x, c, old, values})
	}
}

// unindexErased removes the entries of the keys that the command has deleted. It runs after the last
// operation, so that a transaction that fails earlier pays nothing, and in the order of each index,
// which avoids most cache misses.
func (a *applier) unindexErased() {
	if len(a.erased) == 0 {
		return
	}
	var entries []indexEntry
	for _, x := range a.indexes {
		entries = entries[:0]
		for _, c := range a.erased {
			if x.covers(c.Key()) && !c.Newest().Live() {
				entries = append(entries, indexEntry{x.values[c], c})
			}
		}
		slices.SortFunc(entries, compareEntries)
		a.indexChanges = slices.Grow(a.indexChanges, len(entries))
		for _, e := range entries {
			a.changeEntry(x, e.chain, absent)
		}
	}
	a.erased = a.erased[:0]
}

func (a *applier) undoIndexChanges() {
	for i := len(a.indexChanges) - 1; i >= 0; i-- {
		change := a.indexChanges[i]
		a.setEntry(change.index, change.chain, change.old)
	}
	a.indexChanges, a.erased = a.indexChanges[:0], a.erased[:0]
}

// violation returns the reason why the index rejects values that it already holds, or OK.
func (x *index) violation(values string) trivetpb.Code {
	switch {
	case !x.spec.Unique || values == absent:
		return trivetpb.Code_OK
	case values == unindexable:
		return trivetpb.Code_NOT_INDEXABLE
	}
	equal := 0
	x.entries.Ascend(indexEntry{values: values}, func(e indexEntry) bool {
		if e.values != values {
			return false
		}
		equal++
		return equal < 2
	})
	if equal > 1 {
		return trivetpb.Code_NOT_UNIQUE
	}
	return trivetpb.Code_OK
}

// violatesIndex checks the unique indexes at the end of a command, so that a transaction can swap two
// values. The problem does not name the other key, which the caller may not be allowed to read.
func (a *applier) violatesIndex() *trivetpb.Problem {
	for _, change := range a.indexChanges {
		if reason := change.index.violation(change.new); reason != trivetpb.Code_OK {
			name, why := change.index.spec.Name, indexFailures[reason]
			if reason == trivetpb.Code_NOT_INDEXABLE {
				why = change.index.whyUnindexable(change.chain.Newest().Bytes())
			}
			p := problemf(trivetpb.Code_BAD_REQUEST, "unique index %q rejects key %q: %s", name, change.chain.Key(), why)
			p.Reason, p.Index = reason, name
			return p
		}
	}
	return nil
}

// whyUnindexable explains why valuesOf returns unindexable for a document.
func (def *indexDefinition) whyUnindexable(text []byte) string {
	var d jsondoc.Document
	if !d.Parse(text) {
		return "the value is not " + validDocument
	}
	for i, f := range def.spec.Fields {
		if value := d.Get(def.fields[i]); value != nil && !jsondoc.IsNull(value) {
			if _, ok := appendValue(nil, f, value); !ok {
				return fmt.Sprintf("field %q must be %s", f.Field, fieldTypes[f.Type])
			}
		}
	}
	return fmt.Sprintf("the indexed fields exceed %d bytes", MaxIndexedBytes)
}

var fieldTypes = [...]string{
	trivetpb.IndexField_TEXT:    "a string",
	trivetpb.IndexField_DECIMAL: "a number or numeric string of at most 38 digits",
	trivetpb.IndexField_BOOLEAN: "true or false",
	trivetpb.IndexField_TIME:    `an RFC 3339 time such as "2026-01-02T03:04:05Z"`,
}

var indexFailures = map[trivetpb.Code]string{
	trivetpb.Code_NOT_UNIQUE:     "another document has the same values",
	trivetpb.Code_NOT_INDEXABLE:  "the value is not valid JSON, or an indexed field has the wrong type or is too large",
	trivetpb.Code_QUOTA_EXCEEDED: "the index does not fit in the quota",
}

// freezeIndexes makes the copies that the next Views share.
func (st *state) freezeIndexes() {
	if st.frozenIndexes != nil {
		return
	}
	st.frozenIndexes = make([]*index, len(st.indexes))
	for i, x := range st.indexes {
		if x.frozen == nil {
			x.frozen = &index{indexDefinition: x.indexDefinition, indexStatus: x.indexStatus, entries: x.entries.Copy()}
		}
		st.frozenIndexes[i] = x.frozen
	}
}
