package httpapi

import (
	"net/http"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
)

// openSession serves POST /v1/sessions.
func (s *Server) openSession(c *call) *trivetpb.Problem {
	if p := c.refuseGuards(); p != nil {
		return p
	}
	open, p := request.SessionOpen(c.readJSON)
	if p != nil {
		return p
	}
	session, p := proposeFor(c, (*trivetpb.Result).GetSession, &trivetpb.Command{Command: &trivetpb.Command_SessionOpen{SessionOpen: open}})
	if p != nil {
		return p
	}
	c.respondJSON(http.StatusCreated, encode.Session(session))
	return nil
}

// listSessions serves GET /v1/sessions: one page of open sessions, ordered by ID. Pages are not a consistent
// snapshot.
func (s *Server) listSessions(c *call) *trivetpb.Problem {
	limit, p := c.query.ListLimit()
	if p != nil {
		return p
	}
	after, _, p := c.query.Uint("cursor", 1, request.MaxNumber)
	if p != nil {
		return request.Invalid("parameter cursor is invalid: use the next value of the previous page")
	}
	if p := c.awaitFreshness(); p != nil {
		return p
	}
	sessions, more := s.node.Store().Sessions(after, limit)
	doc := c.newDocument(media.JSON)
	doc.Sessions(c.revision, sessions, more)
	doc.end()
	return nil
}

// keepSession serves PUT /v1/sessions/{id}, which renews the session. Writes within the session renew it too,
// so only idle clients need this.
func (s *Server) keepSession(c *call) *trivetpb.Problem {
	id, p := namedSession(c)
	if p != nil {
		return p
	}
	session, p := proposeFor(c, (*trivetpb.Result).GetSession, &trivetpb.Command{Command: &trivetpb.Command_SessionKeepAlive{SessionKeepAlive: &trivetpb.SessionKeepAlive{Session: id}}})
	if p != nil {
		return p
	}
	c.respondJSON(http.StatusOK, encode.Session(session))
	return nil
}

// closeSession serves DELETE /v1/sessions/{id}. The state machine discards the session's cached results.
func (s *Server) closeSession(c *call) *trivetpb.Problem {
	id, p := namedSession(c)
	if p != nil {
		return p
	}
	if c.id.Session == id {
		// The cached result would be discarded with the session, so a retry would fail with "session expired".
		return request.Invalid("a session cannot be closed by one of its own writes")
	}
	if _, p := proposeFor(c, (*trivetpb.Result).GetSession, &trivetpb.Command{Command: &trivetpb.Command_SessionClose{SessionClose: &trivetpb.SessionClose{Session: id}}}); p != nil {
		return p
	}
	b := encode.AppendNumber(nil, `{"closed":true,"session":`, id)
	c.respond(http.StatusOK, media.JSON, append(b, '}', '\n'))
	return nil
}

// namedSession returns the session ID in the request's path. It rejects a request that has guards or a body.
func namedSession(c *call) (uint64, *trivetpb.Problem) {
	id, ok := request.ParseDigits(c.pathVariable("{id}"))
	if !ok || id == 0 || id > request.MaxNumber {
		return 0, request.Invalid("the path must end in a session ID, an integer from 1 to %d", uint64(request.MaxNumber))
	}
	if p := c.refuseGuards(); p != nil {
		return 0, p
	}
	return id, c.noBody()
}
