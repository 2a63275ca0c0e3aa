package httpapi

import (
	"cmp"
	"unsafe"

	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/gate"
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
	name, p := readableIndex(c, v)
	if p != nil {
		return p
	}
	if c.srv.gate.MayBeOverdue(c.proof) {
		if v, p = withoutOverdue(c, v, name, q); p != nil {
			return p
		}
		defer v.Close()
	}
	if p := c.reserveResults(int64(cmp.Or(q.Limit, request.DefaultLimit)) * int64(unsafe.Sizeof(store.Item{}))); p != nil {
		return p
	}
	page, p := v.Query(name, q.IndexQuery)
	if p != nil {
		return p
	}
	if q.CountOnly {
		page.Items, page.Next = nil, nil
	}
	c.set("Vary", "Accept")
	doc := c.newDocument(media.Negotiate(c.r.Header, media.JSON, media.Protobuf))
	doc.IndexPage(v.Revision(), page, q.Count)
	doc.end()
	return nil
}

// withoutOverdue closes a view, and returns a later one in which no overdue document affects the query.
func withoutOverdue(c *call, v *store.View, index string, q request.IndexQuery) (*store.View, *trivetpb.Problem) {
	prefix := gate.Reading(store.PrefixRange(v.IndexSpec(index).Prefix))
	v.Close()
	var err error
	p := c.srv.gate.ExpireAll(c.begin(), c.proof, func(unixMS uint64) []string {
		keys := c.srv.node.Store().Overdue(unixMS, prefix) // list the overdue keys before opening the view, so that the list includes all of those in the view
		if v, err = c.openView(0); err != nil || len(keys) == 0 {
			return nil
		}
		if matches, ok := v.OverdueMatches(unixMS, index, q.IndexQuery, q.Count); ok {
			keys = matches
		}
		if len(keys) > 0 {
			v.Close()
		}
		return keys
	})
	if p != nil {
		return nil, p
	}
	if err != nil {
		return nil, c.srv.problemOf(err, false)
	}
	c.revision = v.Revision()
	if _, p := readableIndex(c, v); p != nil { // the index may have been replaced since the first view
		v.Close()
		return nil, p
	}
	return v, nil
}
