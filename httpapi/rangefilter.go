package httpapi

import (
	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// filterRange serves a page or the count of a listing with conditions.
func filterRange(c *call, v *store.View, rq *request.Range, mediaType string) *trivetpb.Problem {
	page := encode.IndexPage{Revision: v.Revision(), Counted: rq.CountOnly, Conditional: true, KeysOnly: rq.KeysOnly}
	rq.Filter.Proceed = c.proceed
	if rq.CountOnly {
		page.Count = v.CountMatches(rq.Selected()[0], rq.Filter) // only a stream has several ranges
	} else {
		if p := c.reserveResults(pageMemory(rq.Limit)); p != nil {
			return p
		}
		collectMatches(v, rq, &page)
	}
	page.Examined = rq.Filter.Examined()
	c.noteExamined(page.Examined)
	if p := rq.Filter.Problem(); p != nil {
		return p
	}
	doc := c.newDocument(mediaType)
	doc.IndexPage(page)
	doc.end()
	return nil
}

// collectMatches fills a page until it has the limit of items, or the filter has done the work of a page. The caller must
// check the filter's Problem.
func collectMatches(v *store.View, rq *request.Range, page *encode.IndexPage) {
	filter, last := rq.Filter, ""
	next := rq.Walk(v, func(it store.Item, _ []byte) bool {
		if len(page.Items) == rq.Limit || filter.PageIsFull() {
			return false
		}
		if last = it.Key; filter.Matches(it.Key, it.Value) {
			page.Items = append(page.Items, it)
		}
		return !filter.Abandoned()
	})
	if next != nil {
		page.Next, page.Last = rq.EncodeCursor(v.Revision(), next), last
	}
}
