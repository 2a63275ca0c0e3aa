package client

import (
	"context"
	"net/http"
	"strconv"

	"trivet/internal/apijson"
)

// IndexReport lists the documents that an index omits or cannot accept. The counts are complete even
// if the lists are truncated.
type IndexReport struct {
	Revision uint64
	// Total counts the keys with the index's prefix.
	Total uint64
	// Skipped documents are invalid, or have a field of the wrong type or size. Incomplete ones have a
	// field that is missing, null or an empty array.
	Skipped, Incomplete           []OmittedKey
	SkippedCount, IncompleteCount uint64
	// Duplicates has the groups of documents that violate a unique index.
	Duplicates     []DuplicateGroup
	DuplicateCount uint64
}

// OmittedKey is a key without an index entry.
type OmittedKey struct {
	Key, Reason string
	// EncodedTwice is set for an incomplete document that is a JSON string with the object inside it.
	EncodedTwice bool
}

// DuplicateGroup describes Count documents with equal values. Keys has the first ten.
type DuplicateGroup struct {
	Keys  []string
	Count uint64
}

// IndexReport checks the documents against the definition of an index, even one that is building or
// has failed. limit is the maximum length of each list: up to 1,000, or 0 for 100. The member may read
// all documents, so the call can take up to a minute. It does not block writes.
func (c *Client) IndexReport(ctx context.Context, name string, limit int, opts ...Freshness) (IndexReport, error) {
	r, e := indexRequest("report on", http.MethodGet, name)
	p := freshnessParams(opts)
	if e = firstOf(e, p.addFreshness(r.op, c.Revision(), &r.query)); e != nil {
		return IndexReport{}, e
	}
	if limit != 0 {
		r.query.add("limit", strconv.Itoa(limit))
	}
	r.path += "/report"
	r.noTimeout, r.nodeTimeout, r.checkInterval = true, maxServerTimeout, maxCheckPause
	doc := expectJSON(r, "revision", func(j *apijson.IndexReport) bool { return j.Revision != 0 })
	if err := c.do(ctx, r); err != nil {
		return IndexReport{}, notFoundAs(codeIndexNotFound, err)
	}
	key := func(j apijson.ReportedKey) string { return apijson.Join(j.Key, j.Key64) }
	omitted := func(j apijson.ReportedKey) OmittedKey { return OmittedKey{key(j), j.Reason, j.EncodedTwice} }
	return IndexReport{
		Revision: doc.Revision, Total: doc.Total, SkippedCount: doc.Skipped.Count, IncompleteCount: doc.Incomplete.Count, DuplicateCount: doc.Duplicates.Count,
		Skipped: apijson.Map(doc.Skipped.Items.Slice(), omitted), Incomplete: apijson.Map(doc.Incomplete.Items.Slice(), omitted),
		Duplicates: apijson.Map(doc.Duplicates.Items.Slice(), func(j apijson.Findings[apijson.ReportedKey]) DuplicateGroup {
			return DuplicateGroup{Keys: apijson.Map(j.Items.Slice(), key), Count: j.Count}
		}),
	}, nil
}
