package client

import (
	"context"
	"net/http"
	"strconv"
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
type OmittedKey struct{ Key, Reason string }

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
	var doc struct {
		Revision, Total     uint64
		Skipped, Incomplete reportedKeysJSON
		Duplicates          struct {
			Count uint64
			Items []reportedKeysJSON
		}
	}
	r.decode = func(a *response) error {
		if err := decodeJSON(a, &doc); err != nil || doc.Revision != 0 {
			return err
		}
		return missing("revision")
	}
	if err := c.do(ctx, r); err != nil {
		return IndexReport{}, notFoundAs(codeIndexNotFound, err)
	}
	report := IndexReport{
		Revision: doc.Revision, Total: doc.Total, Skipped: doc.Skipped.keys(), Incomplete: doc.Incomplete.keys(),
		SkippedCount: doc.Skipped.Count, IncompleteCount: doc.Incomplete.Count, DuplicateCount: doc.Duplicates.Count,
	}
	for _, found := range doc.Duplicates.Items {
		group := DuplicateGroup{Count: found.Count}
		for _, k := range found.keys() {
			group.Keys = append(group.Keys, k.Key)
		}
		report.Duplicates = append(report.Duplicates, group)
	}
	return report, nil
}

type reportedKeysJSON struct {
	Count uint64
	Items []struct {
		Key, Reason string
		Key64       []byte
	}
}

func (j *reportedKeysJSON) keys() (keys []OmittedKey) {
	for _, it := range j.Items {
		keys = append(keys, OmittedKey{it.Key + string(it.Key64), it.Reason})
	}
	return keys
}
