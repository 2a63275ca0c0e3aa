package store

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"trivet/internal/jsondoc"
	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// IndexInfo describes an index.
type IndexInfo struct {
	// Spec must not be modified.
	Spec  *trivetpb.IndexSpec
	State trivetpb.SnapshotIndex_State
	// Error explains why the build failed.
	Error string
	// Documents counts the keys that have entries, and Skipped those that are invalid or have a field of the
	// wrong type or size. Bytes is the index's share of the quota. After a large delete, the counts fall only
	// as background work removes the entries.
	Entries, Documents, Skipped, Bytes uint64
	// Total counts the keys with the prefix, and Scanned those that the build has reached.
	Scanned, Total uint64
}

// Indexes returns all indexes, sorted by name.
func (v *View) Indexes() []IndexInfo {
	infos := make([]IndexInfo, len(v.indexes))
	for i, x := range v.indexes {
		infos[i] = v.indexInfo(x)
	}
	return infos
}

// Index returns an index, and whether it exists.
func (v *View) Index(name string) (IndexInfo, bool) {
	i, ok := findIndex(v.indexes, name)
	if !ok {
		return IndexInfo{}, false
	}
	return v.indexInfo(v.indexes[i]), true
}

// IndexSpec returns an index's definition, or nil if it does not exist. It is cheaper than Index. The
// result must not be modified.
func (v *View) IndexSpec(name string) *trivetpb.IndexSpec {
	if i, ok := findIndex(v.indexes, name); ok {
		return v.indexes[i].spec
	}
	return nil
}

// HasIndex reports whether an index exists with the name and definition of a valid spec.
func (v *View) HasIndex(spec *trivetpb.IndexSpec) bool {
	i, ok := findIndex(v.indexes, spec.Name)
	return ok && v.indexes[i].equal(newIndex(spec).indexDefinition)
}

func (v *View) indexInfo(x *index) IndexInfo {
	info := IndexInfo{Spec: x.spec, State: x.state, Error: v.failureText(x), Entries: x.count, Documents: x.documents, Skipped: x.skipped}
	info.Bytes = x.charge(v.stats.Settings.Level)
	info.Total = v.Count(PrefixRange(x.spec.Prefix))
	info.Scanned = info.Total
	info.Documents, info.Skipped = min(info.Documents, info.Total), min(info.Skipped, info.Total) // both counts include stale documents
	if x.state != trivetpb.SnapshotIndex_READY {
		info.Scanned = v.Count(&trivetpb.KeyRange{Start: x.spec.Prefix, End: []byte(x.cursor + "\x00")})
	}
	return info
}

func (v *View) failureText(x *index) string {
	if x.state != trivetpb.SnapshotIndex_FAILED {
		return ""
	}
	retry := "create the index again"
	if v.stats.Settings.Level < levels.IndexOptions {
		retry = "drop the index and create it again"
	}
	why := indexFailures[x.failure]
	if item, found := v.Get([]byte(x.cursor)); found && x.failure == trivetpb.Code_NOT_INDEXABLE {
		var d jsondoc.Document
		if x.isEncodedTwice(item.Value) {
			why = whyEncodedTwice
		} else if x.valuesOf(&d, d.Parse(item.Value)) == unindexable { // it may have been corrected since
			why = x.whyOmitted(item.Value)
		}
	}
	correct := "correct that"
	if x.failure != trivetpb.Code_QUOTA_EXCEEDED {
		correct = "correct the documents that trivet index report " + x.spec.Name + " lists"
	}
	for _, q := range v.rest.quotas {
		if x.failure == trivetpb.Code_QUOTA_EXCEEDED && q.Indexes && strings.HasPrefix(x.cursor, q.Prefix) && v.stats.Settings.Level < levels.WholeQuotas {
			why += fmt.Sprintf(" (the prefix %q holds %d of %d bytes without it)", q.Prefix, q.UsedBytes, q.LimitBytes)
		}
	}
	return fmt.Sprintf("the build failed at key %q: %s; %s, then %s", x.cursor, why, correct, retry)
}

// holdsOnlyDocuments reports whether an index proves that every value in a range is a valid document.
func (v *View) holdsOnlyDocuments(keys *trivetpb.KeyRange) bool {
	return v.revision == v.stats.Revision && slices.ContainsFunc(v.indexes, func(x *index) bool {
		indexed := PrefixRange(x.spec.Prefix)
		return x.state == trivetpb.SnapshotIndex_READY && x.skipped == 0 && bytes.Compare(indexed.Start, keys.Start) <= 0 &&
			(len(indexed.End) == 0 || len(keys.End) > 0 && bytes.Compare(keys.End, indexed.End) <= 0)
	})
}

// currentIndex returns the named index. It fails if the View is at a past revision, because the entries match
// only the revision that was current when the View was opened.
func (v *View) currentIndex(name string) (*index, *trivetpb.Problem) {
	v.mustBeOpen()
	i, ok := findIndex(v.indexes, name)
	switch {
	case !ok:
		return nil, trivetpb.Problemf(trivetpb.Code_NOT_FOUND, "index %q does not exist", name)
	case v.revision != v.stats.Revision:
		return nil, trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "an index cannot be queried at an earlier revision")
	}
	return v.indexes[i], nil
}
