package httpapi

import (
	"cmp"

	"trivet/httpapi/internal/strictjson"
	"trivet/store"
	"trivet/trivetpb"
)

// The length of each list in an index report.
const defaultReportItems, maxReportItems = 100, 1000

// reportIndex serves GET /v1/indexes/{index}/report.
func (s *Server) reportIndex(c *call) *trivetpb.Problem {
	limit, _, p := c.query.uint("limit", 1, maxReportItems)
	if p != nil {
		return p
	}
	r, p := c.scanIndex(int(cmp.Or(limit, defaultReportItems)))
	if p != nil {
		return p
	}
	doc := c.newDocument(jsonType)
	doc.writeIndexReport(c.revision, r)
	doc.end()
	return nil
}

// scanIndex computes one report at a time, which bounds their memory and CPU.
func (c *call) scanIndex(limit int) (r store.IndexReport, _ *trivetpb.Problem) {
	v, p := c.indexView()
	if p != nil {
		return r, p
	}
	defer v.Close()
	name, p := c.readableIndex(v)
	if p != nil {
		return r, p
	}
	select {
	case c.srv.reportSlot <- struct{}{}:
		defer func() { <-c.srv.reportSlot }()
	case <-c.begin().Done():
		return r, &trivetpb.Problem{Code: trivetpb.Code_OVERLOADED, Detail: "this member is computing another index report: retry"}
	}
	r, err := v.ReportIndex(c.begin(), name, limit)
	if err != nil { // the index exists, so the context has ended
		return r, &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Detail: "the report did not finish in time: use a longer timeout"}
	}
	return r, nil
}

func (w *writer) appendOmitted(name string, count uint64, keys []store.OmittedKey) {
	w.appendFindings(name, count, len(keys), func(b []byte, i int) []byte {
		b = strictjson.AppendBytes(append(b, '{'), "key", []byte(keys[i].Key))
		return append(appendText(append(b, ','), "reason", keys[i].Reason), '}')
	})
}

func (w *writer) appendFindings(name string, count uint64, listed int, item func(b []byte, i int) []byte) {
	w.buf.b = append(appendNumber(w.buf.b, `,"`+name+`":{"count":`, count), `,"items":`...)
	w.appendArray(listed, item)
	w.buf.b = append(w.buf.b, '}')
}

// writeIndexReport writes what an index omits, and its duplicates.
func (w *writer) writeIndexReport(revision uint64, r store.IndexReport) {
	w.buf.b = appendNumber(appendNumber(w.buf.b, `{"revision":`, revision), `,"total":`, r.Total)
	w.appendOmitted("skipped", r.SkippedCount, r.Skipped)
	w.appendOmitted("incomplete", r.IncompleteCount, r.Incomplete)
	w.appendFindings("duplicates", r.DuplicateCount, len(r.Duplicates), func(b []byte, i int) []byte {
		b = append(appendNumber(b, `{"count":`, r.Duplicates[i].Count), `,"items":[`...)
		for j, key := range r.Duplicates[i].Keys {
			if j > 0 {
				b = append(b, ',')
			}
			b = append(strictjson.AppendBytes(append(b, '{'), "key", []byte(key)), '}')
		}
		return append(b, "]}"...)
	})
	w.buf.b = append(w.buf.b, '}', '\n')
}
