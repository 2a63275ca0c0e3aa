package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"runtime"
	"slices"

	"trivet/internal/jsondoc"
	"trivet/store/internal/keyindex"
	"trivet/trivetpb"
)

// IndexInfo describes an index.
type IndexInfo struct {
	// Spec must not be modified.
	Spec  *trivetpb.IndexSpec
	State trivetpb.SnapshotIndex_State
	// Error explains why the build failed.
	Error string
	// Entries counts the indexed documents, and Skipped those that are invalid or have a field of the
	// wrong type or size. Bytes is the index's share of the quota.
	Entries, Skipped, Bytes uint64
	// Total counts the keys with the prefix, and Scanned those that the build has reached.
	Scanned, Total uint64
}

// Indexes returns all indexes, sorted by name.
func (v *View) Indexes() []IndexInfo {
	infos := make([]IndexInfo, len(v.rest.indexes))
	for i, x := range v.rest.indexes {
		infos[i] = v.indexInfo(x)
	}
	return infos
}

// Index returns an index, and whether it exists.
func (v *View) Index(name string) (IndexInfo, bool) {
	i, ok := findIndex(v.rest.indexes, name)
	if !ok {
		return IndexInfo{}, false
	}
	return v.indexInfo(v.rest.indexes[i]), true
}

// IndexSpec returns an index's definition, or nil if it does not exist. It is cheaper than Index. The
// result must not be modified.
func (v *View) IndexSpec(name string) *trivetpb.IndexSpec {
	if i, ok := findIndex(v.rest.indexes, name); ok {
		return v.rest.indexes[i].spec
	}
	return nil
}

func (v *View) indexInfo(x *index) IndexInfo {
	info := IndexInfo{Spec: x.spec, State: x.state, Error: x.failureText(), Entries: x.count, Skipped: x.skipped, Bytes: x.bytes}
	info.Total = v.Count(PrefixRange(x.spec.Prefix))
	info.Scanned = info.Total
	if x.state != trivetpb.SnapshotIndex_READY {
		info.Scanned = v.Count(&trivetpb.KeyRange{Start: x.spec.Prefix, End: []byte(x.cursor + "\x00")})
	}
	return info
}

func (x *index) failureText() string {
	if x.state != trivetpb.SnapshotIndex_FAILED {
		return ""
	}
	return fmt.Sprintf("the build failed at key %q: %s; correct that, then drop the index and create it again", x.cursor, indexFailures[x.failure])
}

// IndexQuery selects a page of an index. Values are JSON scalars.
type IndexQuery struct {
	// Equal fixes the leading fields.
	Equal [][]byte
	// Start (inclusive) and End (exclusive) bound the next field; nil for no bound.
	Start, End []byte
	Reverse    bool
	// Limit is the maximum number of items; 0 means DefaultRangeItems.
	Limit int
	// After is the Next of the previous page. It never expires.
	After []byte
}

// IndexPage is a page of documents in index order, with ties in key order. It holds at most
// 4 MiB of keys and values, or one item.
type IndexPage struct {
	Items []Item
	// Next is nil on the last page.
	Next []byte
}

const maxPageBytes = 4 << 20

// Query reads a page of an index. The View must be of the revision that was current when it was
// opened. The items' bytes must not be modified.
func (v *View) Query(name string, q IndexQuery) (page IndexPage, _ *trivetpb.Problem) {
	v.mustBeOpen()
	defer runtime.KeepAlive(v)
	i, ok := findIndex(v.rest.indexes, name)
	switch {
	case !ok:
		return page, problemf(trivetpb.Code_NOT_FOUND, "index %q does not exist", name)
	case v.revision != v.stats.Revision:
		return page, problemf(trivetpb.Code_BAD_REQUEST, "an index cannot be queried at an earlier revision")
	case q.Limit < 0 || q.Limit > MaxRangeItems:
		return page, problemf(trivetpb.Code_BAD_REQUEST, "the limit is %d; the maximum is %d", q.Limit, MaxRangeItems)
	}
	x := v.rest.indexes[i]
	if x.state != trivetpb.SnapshotIndex_READY {
		return page, problemf(trivetpb.Code_INDEX_NOT_READY, "index %q: %s", name, cmp.Or(x.failureText(), "the build is in progress; retry when it is ready"))
	}
	from, to, p := x.bounds(q)
	if p != nil {
		return page, p
	}
	size := 0
	var last indexEntry
	visit := func(e indexEntry) bool {
		if compareEntries(e, to) >= 0 {
			return q.Reverse // a descent starts at this bound
		}
		if compareEntries(e, from) <= 0 {
			return !q.Reverse
		}
		found := v.at(e.chain)
		size += len(e.chain.Key()) + found.ValueLen()
		if len(page.Items) == cmp.Or(q.Limit, DefaultRangeItems) || len(page.Items) > 0 && size > maxPageBytes {
			page.Next = append(append(binary.AppendUvarint(x.positionTag(), uint64(len(last.values))), last.values...), last.chain.Key()...)
			return false
		}
		if len(page.Items) == 1 {
			page.Items = slices.Grow(page.Items, min(cmp.Or(q.Limit, DefaultRangeItems), 32)-1)
		}
		page.Items, last = append(page.Items, itemOf(e.chain.Key(), found)), e
		return true
	}
	if q.Reverse {
		x.entries.Descend(to, visit)
	} else {
		x.entries.Ascend(from, visit)
	}
	return page, nil
}

// positionTag starts each Next, so that a position in another index is recognized.
func (x *index) positionTag() []byte { return binary.BigEndian.AppendUint32(nil, uint32(x.digest)) }

// bounds returns the exclusive bounds of a query's entries.
func (x *index) bounds(q IndexQuery) (from, to indexEntry, p *trivetpb.Problem) {
	if used := len(q.Equal) + int(bit(q.Start != nil || q.End != nil)); used > len(x.fields) {
		return from, to, problemf(trivetpb.Code_BAD_REQUEST, "the query restricts %d fields, but index %q has %d", used, x.spec.Name, len(x.fields))
	}
	encode := func(prefix string, i int, text []byte) string {
		var d jsondoc.Document
		f := x.spec.Fields[i]
		if d.Parse(text) {
			if encoded, ok := appendValue([]byte(prefix), f, d.Get(nil)); ok {
				return string(encoded)
			}
		}
		p = problemf(trivetpb.Code_BAD_REQUEST, "the value for field %q must be %s", f.Field, fieldTypes[f.Type])
		return ""
	}
	equal := ""
	for i, text := range q.Equal {
		equal = encode(equal, i, text)
	}
	from.values, to.values = equal, equal+"\xff" // no value's encoding starts with 0xff
	if q.Start != nil {
		from.values = encode(equal, len(q.Equal), q.Start)
	}
	if q.End != nil {
		to.values = encode(equal, len(q.Equal), q.End)
	}
	if len(q.After) == 0 || p != nil {
		return from, to, p
	}
	position, ours := bytes.CutPrefix(q.After, x.positionTag())
	size, n := binary.Uvarint(position)
	if !ours || n <= 0 || size > uint64(len(position)-n) {
		return from, to, problemf(trivetpb.Code_BAD_REQUEST, `"after" is not the "next" of a page of index %q`, x.spec.Name)
	}
	after := indexEntry{string(position[n:][:size]), keyindex.NewChain(keyString(position[n:][size:]))}
	if q.Reverse && compareEntries(after, to) < 0 {
		to = after
	} else if !q.Reverse && compareEntries(after, from) > 0 {
		from = after
	}
	return from, to, nil
}
