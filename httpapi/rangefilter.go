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
	if rq.CountOnly {
		page.Count = countMatches(c, v, rq, 0)
	} else {
		if p := c.reserveResults(pageMemory(rq.Limit)); p != nil {
			return p
		}
		collectMatches(c, v, rq, &page)
	}
	if p := rq.Filter.Problem(); p != nil {
		return p
	}
	page.Examined = rq.Filter.Examined()
	doc := c.newDocument(mediaType)
	doc.IndexPage(page)
	doc.end()
	return nil
}

// collectMatches fills a page until it has the limit of items, or the filter has done the work of a page. The caller must
// check the filter's Problem.
func collectMatches(c *call, v *store.View, rq *request.Range, page *encode.IndexPage) {
	filter, last := rq.Filter, ""
	filter.Proceed = c.proceed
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
	c.noteExamined(filter.Examined())
}

// countMatches counts the matches of a listing up to a limit, which is 0 for none. The caller must check the filter's
// Problem.
func countMatches(c *call, v *store.View, rq *request.Range, limit uint64) (n uint64) {
	filter := rq.Filter
	filter.Proceed = c.proceed
	rq.Walk(v, func(it store.Item, _ []byte) bool {
		if filter.Matches(it.Key, it.Value) {
			n++
			return n != limit
		}
		return !filter.Abandoned()
	})
	c.noteExamined(filter.Examined())
	return n
}
