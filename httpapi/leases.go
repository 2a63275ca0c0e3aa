package httpapi

import (
	"math"
	"net/http"
	"strconv"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/gate"
	"trivet/internal/units"
	"trivet/store"
	"trivet/trivetpb"
)

// grantLease serves POST /v1/leases.
func (s *Server) grantLease(c *call) *trivetpb.Problem {
	grant, p := decodeLeaseGrant(c.readJSON)
	if p != nil {
		return p
	}
	lease, p := proposeFor(c, (*trivetpb.Result).GetLease, &trivetpb.Command{Command: &trivetpb.Command_LeaseGrant{LeaseGrant: grant}})
	if p != nil {
		return p
	}
	b := appendNumber(nil, `{"lease":`, lease.Lease)
	b = appendDuration(b, `,"ttl":`, lease.TtlMs)
	c.answer(http.StatusCreated, jsonType, append(b, '}', '\n'))
	return nil
}

// keepLease serves PUT /v1/leases/{id}, which starts the ttl again.
func (s *Server) keepLease(c *call) *trivetpb.Problem {
	id, p := parsePathLease(c.pathVariable("{id}"))
	if p != nil {
		return p
	}
	if p := c.noBody(); p != nil {
		return p
	}
	lease, p := proposeFor(c, (*trivetpb.Result).GetLease, &trivetpb.Command{Command: &trivetpb.Command_LeaseKeepAlive{LeaseKeepAlive: &trivetpb.LeaseKeepAlive{Lease: id}}})
	if p != nil {
		return p
	}
	b := appendNumber(nil, `{"lease":`, lease.Lease)
	b = appendDuration(b, `,"ttl":`, lease.TtlMs)
	b = appendDuration(b, `,"remaining":`, lease.TtlMs)
	c.answer(http.StatusOK, jsonType, append(b, '}', '\n'))
	return nil
}

// revokeLease serves DELETE /v1/leases/{id}, which also deletes the lease's keys.
func (s *Server) revokeLease(c *call) *trivetpb.Problem {
	id, p := parsePathLease(c.pathVariable("{id}"))
	if p != nil {
		return p
	}
	if p := c.noBody(); p != nil {
		return p
	}
	lease, p := proposeFor(c, (*trivetpb.Result).GetLease, &trivetpb.Command{Command: &trivetpb.Command_LeaseRevoke{LeaseRevoke: &trivetpb.LeaseRevoke{Lease: id}}})
	if p != nil {
		return p
	}
	b := appendNumber(nil, `{"deleted":`, lease.Deleted)
	b = appendNumber(b, `,"revision":`, c.revision)
	c.answer(http.StatusOK, jsonType, append(b, '}', '\n'))
	return nil
}

// awaitFreshness waits until the store is as fresh as the request asks, for reads of leases, locks
// and the like. These do not create revisions. So the revision for the answer is read first, and
// what is read after it cannot be older.
func (c *call) awaitFreshness() *trivetpb.Problem {
	if p := noPrecondition(c.r.Header); p != nil {
		return p
	}
	freshness, p := parseRead(&c.query)
	if p != nil {
		return p
	}
	if p := c.awaitRead(freshness); p != nil {
		return p
	}
	if p := c.reserveList(); p != nil {
		return p
	}
	if c.srv.node.Store().Loading() { // the drop of a state frees the memory that the list may have waited for
		return store.NotLoaded()
	}
	c.revision = c.srv.node.Store().Revision()
	return nil
}

// getLease serves GET /v1/leases/{id}: the lease and its first keys.
func (s *Server) getLease(c *call) *trivetpb.Problem {
	id, p := parsePathLease(c.pathVariable("{id}"))
	if p != nil {
		return p
	}
	limit, p := c.query.listLimit()
	if p != nil {
		return p
	}
	if p := c.awaitFreshness(); p != nil {
		return p
	}
	info, ok := s.node.Store().Lease(id)
	keys, more, still := s.node.Store().LeaseKeys(id, limit)
	if !ok || !still {
		return &trivetpb.Problem{Code: trivetpb.Code_LEASE_NOT_FOUND}
	}
	if p := s.gate.MayReadLease(c.caller, &info, keys); p != nil {
		return p
	}
	doc := c.newDocument(jsonType)
	doc.writeLease(&info, keys, more)
	doc.end()
	return nil
}

// listLeases serves GET /v1/leases: one page of leases, ordered by id. The store keeps no old
// states of leases, so each page shows the leases of its own moment. A lease that exists the whole
// time is on exactly one page.
func (s *Server) listLeases(c *call) *trivetpb.Problem {
	limit, p := c.query.listLimit()
	if p != nil {
		return p
	}
	after, _, p := c.query.uint("cursor", 1, math.MaxUint64)
	if p != nil {
		return badRequest("parameter cursor is invalid: use the next value of the previous page")
	}
	if p := c.awaitFreshness(); p != nil {
		return p
	}
	leases, more := s.node.Store().Leases(after, limit)
	doc := c.newDocument(jsonType)
	doc.writeLeases(c.revision, leases, more)
	doc.end()
	return nil
}

// appendLeaseFields appends the number of keys as key_count, because keys is the list of their
// names.
func appendLeaseFields(b []byte, l *store.LeaseInfo) []byte {
	b = appendNumber(b, `"lease":`, l.ID)
	ttl, remaining := gate.LeaseTimes(l)
	b = appendDuration(b, `,"ttl":`, ttl)
	b = appendDuration(b, `,"remaining":`, remaining)
	if l.ExpiresAtMS != 0 {
		b = appendText(append(b, ','), "expires_at", units.FormatDeadline(l.ExpiresAtMS))
	}
	b = appendNumber(b, `,"key_count":`, l.Keys)
	if l.Lock != "" {
		b = strictjson.AppendBytes(append(b, ','), "lock", l.Lock)
	}
	if l.Pool != "" {
		b = appendText(append(b, ','), "pool", l.Pool)
	}
	return b
}

// writeLease writes a lease and its first keys.
func (w *writer) writeLease(info *store.LeaseInfo, keys []string, more bool) {
	w.buf.b = appendLeaseFields(append(w.buf.b, '{'), info)
	w.buf.b = append(w.buf.b, `,"more":`...)
	w.buf.b = strconv.AppendBool(w.buf.b, more)
	w.buf.b = append(w.buf.b, ',')
	appendList(w, "keys", keys)
	w.buf.b = append(w.buf.b, '}', '\n')
}

// writeLeases writes a page of leases.
func (w *writer) writeLeases(revision uint64, leases []store.LeaseInfo, more bool) {
	w.buf.b = appendNumber(w.buf.b, `{"revision":`, revision)
	w.buf.b = append(w.buf.b, `,"leases":`...)
	w.appendArray(len(leases), func(b []byte, i int) []byte { return append(appendLeaseFields(append(b, '{'), &leases[i]), '}') })
	if more && len(leases) > 0 {
		w.buf.b = appendNumber(w.buf.b, `,"next":"`, leases[len(leases)-1].ID)
		w.buf.b = append(w.buf.b, '"')
	}
	w.buf.b = append(w.buf.b, '}', '\n')
}
