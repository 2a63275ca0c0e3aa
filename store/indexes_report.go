package store

import (
	"context"
	"iter"
	"math"
	"runtime"
	"slices"

	"github.com/tidwall/btree"

	"trivet/internal/jsondoc"
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/statehash"
)

// IndexReport lists the documents that an index omits or cannot accept. The counts are complete even
// if the lists are truncated.
type IndexReport struct {
	// Total counts the keys with the index's prefix.
	Total uint64
	// Skipped documents are invalid, or have a field of the wrong type or size. Incomplete ones have a
	// field that is missing, null or an empty array; those that were encoded twice come first.
	Skipped, Incomplete           []OmittedKey
	SkippedCount, IncompleteCount uint64
	// Duplicates has the groups of documents that violate a unique index.
	Duplicates     []DuplicateGroup
	DuplicateCount uint64
}

// OmittedKey is a key whose document has no entry or, if it was encoded as JSON twice, is indexed only under
// the fields' defaults.
type OmittedKey struct{ Key, Reason string }

// EncodedTwice reports whether the document is a string that contains an object with an indexed field.
func (k OmittedKey) EncodedTwice() bool { return k.Reason == whyEncodedTwice }

// DuplicateGroup describes Count documents with equal values. Keys has the first ten.
type DuplicateGroup struct {
	Keys  []string
	Count uint64
}

const duplicateGroupKeys = 10

// ReportIndex checks the documents against the definition of an index in any state. Each list has at
// most limit elements. It takes linear time, and 8 bytes per key for a unique index that is not ready.
// The error is that of ctx, or a *trivetpb.Problem as from Query.
func (v *View) ReportIndex(ctx context.Context, name string, limit int) (IndexReport, error) {
	x, p := v.currentIndex(name)
	if p != nil {
		return IndexReport{}, p
	}
	r := IndexReport{Total: v.Count(PrefixRange(x.spec.Prefix))}
	items := func(yield func(Item) bool) {
		bytes := 0
		for item := range v.Range(PrefixRange(x.spec.Prefix), RangeOptions{}) {
			if ctx.Err() != nil || !yield(item) {
				return
			}
			if bytes += len(item.Value) + itemOverheadBytes; bytes > 64<<10 {
				bytes = 0
				runtime.Gosched() // requests go first on a busy CPU
			}
		}
	}
	documents := func(yield func(Item, string) bool) {
		var d jsondoc.Document
		for item := range items {
			if !yield(item, x.valuesOf(&d, d.Parse(item.Value))) {
				return
			}
		}
	}
	r.findOmitted(x, documents, uint64(limit), x.state == trivetpb.SnapshotIndex_READY && !v.hasStale(x))
	if r.IncompleteCount > 0 || slices.ContainsFunc(x.spec.Fields, func(f *trivetpb.IndexField) bool { return f.Default != "" }) {
		r.findEncodedTwice(x, items, limit)
	}
	if x.spec.Unique && x.state != trivetpb.SnapshotIndex_READY {
		r.findDuplicates(x, documents, limit)
	}
	return r, ctx.Err()
}

// findOmitted lists and counts the skipped and incomplete documents. If exact is set, the index's totals
// provide the counts, so it stops once the lists are full.
func (r *IndexReport) findOmitted(x *index, documents iter.Seq2[Item, string], limit uint64, exact bool) {
	incomplete := r.Total - x.documents - x.skipped
	for item, values := range documents {
		if exact && r.SkippedCount >= min(limit, x.skipped) && r.IncompleteCount >= min(limit, incomplete) {
			r.SkippedCount, r.IncompleteCount = x.skipped, incomplete
			return
		}
		list, count := &r.Skipped, &r.SkippedCount
		if values == absent {
			list, count = &r.Incomplete, &r.IncompleteCount
		} else if values != unindexable {
			continue
		}
		if *count++; *count <= limit {
			*list = append(*list, OmittedKey{item.Key, x.explainOmitted(item.Value)})
		}
	}
}

// whyEncodedTwice is the reason given for a string that contains an object with an indexed field. The CLI of
// release 0.10 looks for "encoded as JSON twice".
const whyEncodedTwice = "the document was encoded as JSON twice: write the object, not a string that contains it"

// isEncodedTwice reports whether a value is a JSON string that contains an object with one of the index's fields.
func (x *index) isEncodedTwice(value []byte) bool {
	inner := jsondoc.ObjectInString(value)
	return inner != nil && x.hasFieldIn(inner)
}

// findEncodedTwice lists the documents that were encoded as JSON twice. It puts them first among the incomplete
// documents, where the many that merely lack a field would otherwise hide them.
func (r *IndexReport) findEncodedTwice(x *index, items iter.Seq[Item], limit int) {
	var found []OmittedKey
	var d jsondoc.Document
	for item := range items {
		if !x.isEncodedTwice(item.Value) {
			continue
		}
		switch x.valuesOf(&d, d.Parse(item.Value)) {
		case unindexable: // listed as skipped
			continue
		case absent:
		default: // the document is indexed under the fields' defaults instead of its own values
			r.IncompleteCount++
		}
		if len(found) < limit {
			found = append(found, OmittedKey{item.Key, whyEncodedTwice})
		}
	}
	others := slices.DeleteFunc(r.Incomplete, func(k OmittedKey) bool { return slices.Contains(found, OmittedKey{k.Key, whyEncodedTwice}) })
	r.Incomplete = append(found, others[:min(len(others), limit-len(found))]...)
}

func (r *IndexReport) findDuplicates(x *index, documents iter.Seq2[Item, string], limit int) {
	hashes := func(yield func(uint64) bool) {
		for _, values := range documents {
			for entry := range x.entriesIn(values) {
				if !yield(statehash.OfText(entry)) {
					return
				}
			}
		}
	}
	var listed []uint64 // sorted
	for hash := range repeatedIn(hashes, int(r.Total)+1<<17) {
		if r.DuplicateCount++; len(listed) < limit {
			listed = append(listed, hash)
		}
	}
	if len(listed) == 0 {
		return
	}
	var groups btree.Map[string, int]
	for item, values := range documents {
		for entry := range x.entriesIn(values) {
			i, ok := groups.Get(entry)
			if !ok {
				if _, ok := slices.BinarySearch(listed, statehash.OfText(entry)); !ok || groups.Len() == limit {
					continue
				}
				i, r.Duplicates = groups.Len(), append(r.Duplicates, DuplicateGroup{})
				groups.Set(entry, i)
			}
			g := &r.Duplicates[i]
			if g.Count++; g.Count <= duplicateGroupKeys {
				g.Keys = append(g.Keys, item.Key)
			}
		}
	}
	r.Duplicates = slices.DeleteFunc(r.Duplicates, func(g DuplicateGroup) bool { return g.Count < 2 }) // hash collisions
}

// repeatedIn yields the numbers that occur more than once, in ascending order. It holds at most room numbers in
// memory, and room must be at least 8. If there are more, it iterates over numbers several times, once for each
// interval of values that fits.
func repeatedIn(numbers iter.Seq[uint64], room int) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		held := make([]uint64, 0, room)
		for from, to := uint64(0), uint64(0); to != math.MaxUint64; from = to + 1 {
			held, to = held[:0], math.MaxUint64
			for n := range numbers {
				if n < from || n > to {
					continue
				}
				if held = append(held, n); len(held) == room {
					slices.Sort(held)
					to = held[room/2]
					first, _ := slices.BinarySearch(held, to)
					held = held[:first+1+int(cast.Bit(held[first+1] == to))] // two copies prove a repetition
				}
			}
			slices.Sort(held)
			for i := 1; i < len(held); i++ {
				if held[i] == held[i-1] && (i == 1 || held[i] != held[i-2]) && !yield(held[i]) {
					return
				}
			}
		}
	}
}
