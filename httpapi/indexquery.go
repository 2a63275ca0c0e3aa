package httpapi

import (
	"cmp"
	"unsafe"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/server/gate"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// queryIndex serves POST /v1/indexes/{index}/query. Like a read-only transaction, it ignores the
// request's identity.
func (s *Server) queryIndex(c *call) *trivetpb.Problem {
	if p := c.refuseGuards(); p != nil {
		return p
	}
	q, p := request.ParseIndexQuery(c.readJSON)
	if p != nil {
		return p
	}
	v, p := indexView(c)
	if p != nil {
		return p
	}
	defer v.Close()
	if p := c.reserveResults(pageMemory(q.Limit)); p != nil {
		return p
	}
	return runQuery(c, v, c.pathVariable("{index}"), q, func(page encode.IndexPage) {
		c.revision = page.Revision
		c.set("Vary", "Accept")
		doc := c.newDocument(media.Negotiate(c.r.Header, media.JSON, media.Protobuf))
		doc.IndexPage(page)
		doc.end()
	})
}

// pageMemory returns the memory for the list of a page's items, whose keys and values are the store's.
func pageMemory(limit int) int64 {
	return int64(cmp.Or(limit, request.DefaultLimit)) * int64(unsafe.Sizeof(store.Item{}))
}

// runQuery reads a page from v, or from a later view if v has overdue documents, and passes it to write.
func runQuery(c *call, v *store.View, index string, q request.IndexQuery, write func(encode.IndexPage)) *trivetpb.Problem {
	p := mayReadIndex(c, v, index)
	if p != nil {
		return p
	}
	if c.srv.gate.MayBeOverdue(c.proof) {
		if v, p = withoutOverdue(c, v.IndexSpec(index), q); p != nil {
			return p
		}
		defer v.Close()
		if p := mayReadIndex(c, v, index); p != nil { // the index may have been replaced since the first view
			return p
		}
	}
	conditional := q.Where != nil
	if conditional {
		q.Proceed = c.proceed
	}
	page, p := v.Query(index, q.IndexQuery)
	if conditional {
		c.noteExamined(page.Examined)
	}
	if p != nil {
		return p
	}
	write(encode.IndexPage{IndexPage: page, Revision: v.Revision(), Counted: q.Count, Conditional: conditional})
	return nil
}

// withoutOverdue returns a new view in which no overdue document affects the query.
func withoutOverdue(c *call, index *trivetpb.IndexSpec, q request.IndexQuery) (v *store.View, _ *trivetpb.Problem) {
	prefix := gate.Reading(store.PrefixRange(index.Prefix))
	var err error
	p := c.srv.gate.ExpireAll(c.begin(), c.proof, func(now store.WallTime) []string {
		keys := c.srv.node.Store().Overdue(now, prefix) // list the overdue keys before opening the view, so that the list includes all of those in the view
		if v, err = c.openView(0); err != nil || len(keys) == 0 {
			return nil
		}
		if matches, ok := v.OverdueMatches(now, index.Name, q.IndexQuery, q.Count); ok {
			keys = matches
		}
		if len(keys) > 0 {
			v.Close()
		}
		return keys
	})
	if p == nil && err != nil {
		p = c.srv.problemOf(err, false)
	}
	return v, p
}

// batchQuery is a query in a batch. place is its index among the batch's operations.
type batchQuery struct {
	place int
	request.IndexQuery
}

// addQuery accepts the query at a place of the batch, or sets its result to a problem.
func (b *batchRun) addQuery(place int) {
	q, p := request.ParseIndexQuery(request.BodyOf(b.ops[place].Query.Json))
	if p != nil {
		b.results[place] = &trivetpb.Result{Problem: p}
		return
	}
	q.InBatch = true
	b.queries = append(b.queries, batchQuery{place, q})
}

// writeQuery writes the result of the operation at a place, and returns true, if that is an accepted query. It must
// be called for each place in order.
func (b *batchRun) writeQuery(c *call, doc *document, place int) bool {
	if len(b.queries) == 0 || b.queries[0].place != place {
		return false
	}
	q := b.queries[0].IndexQuery
	if b.queries = b.queries[1:]; b.results[place] != nil || b.readBytes >= maxBatchReadBytes || c.outOfTime() {
		return false
	}
	// Without this limit, a batch could outlast every attempt of its client. Clients send the refused queries again.
	if q.Check && b.checkedKeys >= store.MaxCheckedKeys {
		b.results[place] = &trivetpb.Result{Problem: request.TooLarge(store.MaxCheckedKeys,
			"the queries of the batch check more than %d keys together: send this one again", store.MaxCheckedKeys)}
		return false
	}
	c.step()
	p := runQuery(c, b.view, b.ops[place].Query.Index, q, func(page encode.IndexPage) {
		b.readBytes += max(doc.QueryResult(page), page.FilteredBytes)
		b.checkedKeys += page.Check.GetUnchanged().GetCount()
	})
	if p.GetCode() == trivetpb.Code_TOO_LARGE { // the check has visited that many keys before it failed
		b.checkedKeys += store.MaxCheckedKeys
	}
	if p != nil {
		b.results[place] = &trivetpb.Result{Problem: p}
	}
	return p == nil
}
