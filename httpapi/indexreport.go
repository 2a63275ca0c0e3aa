package httpapi

import (
	"cmp"

	"trivet/httpapi/internal/media"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// The default and maximum length of each list in an index report.
const defaultReportItems, maxReportItems = 100, 1000

// reportIndex serves GET /v1/indexes/{index}/report.
func (s *Server) reportIndex(c *call) *trivetpb.Problem {
	limit, _, p := c.query.Uint("limit", 1, maxReportItems)
	if p != nil {
		return p
	}
	r, p := scanIndex(c, int(cmp.Or(limit, defaultReportItems)))
	if p != nil {
		return p
	}
	doc := c.newDocument(media.JSON)
	doc.IndexReport(c.revision, r)
	doc.end()
	return nil
}

// scanIndex computes the report of the index in the path. A member computes one report at a time, which bounds
// the memory and CPU that reports use.
func scanIndex(c *call, limit int) (r store.IndexReport, _ *trivetpb.Problem) {
	v, p := indexView(c)
	if p != nil {
		return r, p
	}
	defer v.Close()
	name := c.pathVariable("{index}")
	if p := mayReadIndex(c, v, name); p != nil {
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
