package httpapi

import (
	"math"
	"net/http"

	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
)

// grantLease serves POST /v1/leases.
func (s *Server) grantLease(c *call) *trivetpb.Problem {
	grant, p := request.LeaseGrant(c.readJSON)
	if p != nil {
		return p
	}
	lease, p := proposeFor(c, (*trivetpb.Result).GetLease, &trivetpb.Command{Command: &trivetpb.Command_LeaseGrant{LeaseGrant: grant}})
	if p != nil {
		return p
	}
	c.respondJSON(http.StatusCreated, apijson.Lease{ID: lease.Lease, TTL: apijson.Milliseconds(lease.TtlMs)})
	return nil
}

// keepLease serves PUT /v1/leases/{id}, which renews the lease.
func (s *Server) keepLease(c *call) *trivetpb.Problem {
	id, p := request.LeaseID(c.pathVariable("{id}"))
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
	ttl := apijson.Milliseconds(lease.TtlMs)
	c.respondJSON(http.StatusOK, apijson.Lease{ID: lease.Lease, TTL: ttl, Remaining: &ttl})
	return nil
}

// revokeLease serves DELETE /v1/leases/{id}, which also deletes the lease's keys.
func (s *Server) revokeLease(c *call) *trivetpb.Problem {
	id, p := request.LeaseID(c.pathVariable("{id}"))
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
	c.respondJSON(http.StatusOK, apijson.Counted{Deleted: &lease.Deleted, Revision: c.revision})
	return nil
}

// getLease serves GET /v1/leases/{id}: the lease and its keys, up to the requested limit.
func (s *Server) getLease(c *call) *trivetpb.Problem {
	id, p := request.LeaseID(c.pathVariable("{id}"))
	if p != nil {
		return p
	}
	limit, p := c.query.ListLimit()
	if p != nil {
		return p
	}
	if p := c.awaitFreshness(); p != nil {
		return p
	}
	info, ok := s.gate.Lease(id)
	keys, more, still := s.node.Store().LeaseKeys(id, limit)
	if !ok || !still {
		return &trivetpb.Problem{Code: trivetpb.Code_LEASE_NOT_FOUND}
	}
	if p := s.gate.MayReadLease(c.caller, &info, keys); p != nil {
		return p
	}
	doc := c.newDocument(media.JSON)
	doc.Lease(&info, keys, more)
	doc.end()
	return nil
}

// listLeases serves GET /v1/leases: one page of leases, ordered by ID. Leases have no history, so pages are not
// a consistent snapshot. A lease that exists throughout appears exactly once.
func (s *Server) listLeases(c *call) *trivetpb.Problem {
	limit, p := c.query.ListLimit()
	if p != nil {
		return p
	}
	after, _, p := c.query.Uint("cursor", 1, math.MaxUint64)
	if p != nil {
		return request.Invalid("parameter cursor is invalid: use the next value of the previous page")
	}
	if p := c.awaitFreshness(); p != nil {
		return p
	}
	leases, more := s.node.Store().Leases(after, limit)
	now := s.gate.NowMS()
	for i := range leases {
		leases[i].LimitRemaining(now)
	}
	doc := c.newDocument(media.JSON)
	doc.Leases(c.revision, leases, more)
	doc.end()
	return nil
}
