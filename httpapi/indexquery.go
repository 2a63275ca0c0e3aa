package httpapi

import (
	"cmp"
	"unsafe"

	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/store"
	"trivet/trivetpb"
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
	v, p := c.indexView()
	if p != nil {
		return p
	}
	defer v.Close()
	name, p := c.readableIndex(v)
	if p != nil {
		return p
	}
	if c.srv.gate.MayBeOverdue(c.proof) {
		if v, p = c.withoutOverdue(v, name, q); p != nil {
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
