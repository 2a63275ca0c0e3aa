package httpapi

import (
	"net/http"

	"trivet/store"
	"trivet/trivetpb"
)

// openSession serves POST /v1/sessions.
func (s *Server) openSession(c *call) *trivetpb.Problem {
	if p := c.refuseGuards(); p != nil {
		return p
	}
	open, p := decodeSessionOpen(c.readJSON)
	if p != nil {
		return p
	}
	session, p := proposeFor(c, (*trivetpb.Result).GetSession, &trivetpb.Command{Command: &trivetpb.Command_SessionOpen{SessionOpen: open}})
	if p != nil {
		return p
	}
	c.answer(http.StatusCreated, jsonType, encodeSession(session))
	return nil
}

// listSessions serves GET /v1/sessions: one page of the open sessions, ordered by id. Each page shows those of its own moment.
func (s *Server) listSessions(c *call) *trivetpb.Problem {
	limit, p := c.query.listLimit()
	if p != nil {
		return p
	}
	after, _, p := c.query.uint("cursor", 1, maxNumber)
	if p != nil {
		return badRequest("parameter cursor is invalid: use the next value of the previous page")
	}
	if p := c.awaitFreshness(); p != nil {
		return p
	}
	sessions, more := s.node.Store().Sessions(after, limit)
	doc := c.newDocument(jsonType)
	doc.writeSessions(c.revision, sessions, more)
	doc.end()
	return nil
}

// keepSession serves PUT /v1/sessions/{id}, which starts the ttl again. Every write of the session
// does so too, so only callers that write less often than the ttl need it.
func (s *Server) keepSession(c *call) *trivetpb.Problem {
	id, p := c.namedSession()
	if p != nil {
		return p
	}
	session, p := proposeFor(c, (*trivetpb.Result).GetSession, &trivetpb.Command{Command: &trivetpb.Command_SessionKeepAlive{SessionKeepAlive: &trivetpb.SessionKeepAlive{Session: id}}})
	if p != nil {
		return p
	}
	c.answer(http.StatusOK, jsonType, encodeSession(session))
	return nil
}

// closeSession serves DELETE /v1/sessions/{id}. The state machine forgets the answers of the
// session.
func (s *Server) closeSession(c *call) *trivetpb.Problem {
	id, p := c.namedSession()
	if p != nil {
		return p
	}
	if c.id.session == id {
		// The answer would be forgotten together with the session, so a repeat of this request
		// would fail with "session expired".
		return badRequest("a session cannot be closed by one of its own writes")
	}
	if _, p := proposeFor(c, (*trivetpb.Result).GetSession, &trivetpb.Command{Command: &trivetpb.Command_SessionClose{SessionClose: &trivetpb.SessionClose{Session: id}}}); p != nil {
		return p
	}
	b := appendNumber(nil, `{"closed":true,"session":`, id)
	c.answer(http.StatusOK, jsonType, append(b, '}', '\n'))
	return nil
}

// namedSession returns the id of the session that the path names, for a request without guards and body.
func (c *call) namedSession() (uint64, *trivetpb.Problem) {
	id, ok := parseDigits(c.pathVariable("{id}"))
	if !ok || id == 0 || id > maxNumber {
		return 0, badRequest("the path must end in a session ID, an integer from 1 to %d", uint64(maxNumber))
	}
	if p := c.refuseGuards(); p != nil {
		return 0, p
	}
	return id, c.noBody()
}

// writeSessions writes a page of sessions.
func (w *writer) writeSessions(revision uint64, sessions []store.SessionInfo, more bool) {
	w.buf.b = appendNumber(w.buf.b, `{"revision":`, revision)
	w.buf.b = append(w.buf.b, `,"sessions":`...)
	w.appendArray(len(sessions), func(b []byte, i int) []byte {
		one := &sessions[i]
		b = appendNumber(b, `{"session":`, one.ID)
		b = appendDuration(b, `,"ttl":`, one.TTLMS)
		b = appendDuration(b, `,"remaining":`, one.RemainingMS)
		b = appendBool(b, `,"node":`, one.Node)
		if one.Owner != "" {
			b = appendText(append(b, ','), "token_name", one.Owner)
		}
		return append(b, '}')
	})
	if more {
		w.buf.b = appendNumber(w.buf.b, `,"next":"`, sessions[len(sessions)-1].ID)
		w.buf.b = append(w.buf.b, '"')
	}
	w.buf.b = append(w.buf.b, '}', '\n')
}

// encodeSession encodes a session that was opened or renewed.
func encodeSession(session *trivetpb.SessionResult) []byte {
	b := appendNumber(nil, `{"session":`, session.Session)
	b = appendDuration(b, `,"ttl":`, session.TtlMs)
	return append(b, '}', '\n')
}
