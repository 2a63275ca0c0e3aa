package httpapi

import (
	"net/http"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/access"
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
)

// shownWaiters is the maximum number of waiters that GET lists.
const shownWaiters = 100

// pathName returns the name in the path: everything after the prefix, decoded once.
func pathName(c *call) ([]byte, *trivetpb.Problem) {
	name := []byte(c.pathVariable("{name}"))
	return name, request.CheckLockName(name)
}

// keepLock serves PUT /v1/locks/{name}, which renews the holder's TTL.
func (s *Server) keepLock(c *call) *trivetpb.Problem {
	name, p := pathName(c)
	if p != nil {
		return p
	}
	keep, p := request.LockKeepAlive(name, c.readJSON)
	if p != nil {
		return p
	}
	lock, p := proposeFor(c, (*trivetpb.Result).GetLock, &trivetpb.Command{Command: &trivetpb.Command_LockKeepAlive{LockKeepAlive: keep}})
	if p != nil {
		return p
	}
	h := lock.GetHolder()
	if h == nil {
		return s.problemOf(errWrongResult, true)
	}
	c.respondJSON(http.StatusOK, encode.LockRenewed(name, h))
	return nil
}

// releaseLock serves DELETE /v1/locks/{name}. The next request in the queue then holds the lock.
func (s *Server) releaseLock(c *call) *trivetpb.Problem {
	name, p := pathName(c)
	if p != nil {
		return p
	}
	if p := c.noBody(); p != nil {
		return p
	}
	token, ok, p := c.query.Uint("token", 1, request.MaxNumber)
	if p != nil {
		return p
	}
	if !ok {
		return request.Invalid("parameter token is missing: use the token returned when the lock was acquired")
	}
	if _, p := proposeFor(c, (*trivetpb.Result).GetLock, &trivetpb.Command{Command: &trivetpb.Command_LockRelease{LockRelease: &trivetpb.LockRelease{Name: name, Token: token}}}); p != nil {
		return p
	}
	c.respondJSON(http.StatusOK, apijson.Done{Released: true, Revision: c.revision})
	return nil
}

// getLock serves GET /v1/locks/{name}. A lock that was never used is reported as having no holder, not as
// missing.
func (s *Server) getLock(c *call) *trivetpb.Problem {
	name, p := pathName(c)
	if p != nil {
		return p
	}
	if p := c.mayRead(access.Locks, name); p != nil {
		return p
	}
	if p := c.awaitFreshness(); p != nil {
		return p
	}
	info, _ := s.node.Store().Lock(string(name), shownWaiters)
	if p := c.mayRead(access.Locks, name); p != nil {
		return p
	}
	c.respondJSON(http.StatusOK, encode.Lock(name, info))
	return nil
}

// listLocks serves GET /v1/locks: one page of held locks, ordered by name. Locks have no history, so pages are
// not a consistent snapshot. A lock that is held throughout appears exactly once.
func (s *Server) listLocks(c *call) *trivetpb.Problem {
	prefix, _, p := c.query.Bytes("prefix")
	if p != nil {
		return p
	}
	limit, p := c.query.ListLimit()
	if p != nil {
		return p
	}
	after, p := c.query.AfterName()
	if p != nil {
		return p
	}
	check := func(t *access.Token) *trivetpb.Problem { return t.Prefix(access.Locks, prefix, access.Read) }
	if p := c.may(check); p != nil {
		return p
	}
	if p := c.awaitFreshness(); p != nil {
		return p
	}
	locks, more := s.node.Store().Locks(string(prefix), after, limit)
	if p := c.may(check); p != nil {
		return p
	}
	doc := c.newDocument(media.JSON)
	doc.Locks(c.revision, locks, more)
	doc.end()
	return nil
}
