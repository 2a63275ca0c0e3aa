package httpapi

import (
	"net/http"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/access"
	"trivet/store"
	"trivet/trivetpb"
)

// shownWaiters is how many waiting requests GET shows at most.
const shownWaiters = 100

// pathName returns the name in the path: everything after the prefix, decoded once.
func (c *call) pathName() ([]byte, *trivetpb.Problem) {
	name := []byte(c.pathVariable("{name}"))
	return name, checkLockName(name)
}

// keepLock serves PUT /v1/locks/{name}, by which the holder starts the ttl again.
func (s *Server) keepLock(c *call) *trivetpb.Problem {
	name, p := c.pathName()
	if p != nil {
		return p
	}
	keep, p := decodeLockKeepAlive(name, c.readJSON)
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
	c.answer(http.StatusOK, jsonType, encodeLockRenewed(name, h))
	return nil
}

// releaseLock serves DELETE /v1/locks/{name}. The next request in the queue then holds the lock.
func (s *Server) releaseLock(c *call) *trivetpb.Problem {
	name, p := c.pathName()
	if p != nil {
		return p
	}
	if p := c.noBody(); p != nil {
		return p
	}
	token, ok, p := c.query.uint("token", 1, maxNumber)
	if p != nil {
		return p
	}
	if !ok {
		return badRequest("parameter token is missing: use the token returned when the lock was acquired")
	}
	if _, p := proposeFor(c, (*trivetpb.Result).GetLock, &trivetpb.Command{Command: &trivetpb.Command_LockRelease{LockRelease: &trivetpb.LockRelease{Name: name, Token: token}}}); p != nil {
		return p
	}
	b := appendNumber(nil, `{"released":true,"revision":`, c.revision)
	c.answer(http.StatusOK, jsonType, append(b, '}', '\n'))
	return nil
}

// getLock serves GET /v1/locks/{name}. It is never "not found": a lock that was never used is a
// lock without a holder.
func (s *Server) getLock(c *call) *trivetpb.Problem {
	name, p := c.pathName()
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
	c.answer(http.StatusOK, jsonType, encodeLock(name, info))
	return nil
}

// listLocks serves GET /v1/locks: one page of the locks that are held, ordered by name. The store keeps no old states of
// locks, so each page shows the locks of its own moment. A lock that is held the whole time is on exactly one page.
func (s *Server) listLocks(c *call) *trivetpb.Problem {
	prefix, _, p := c.query.bytes("prefix")
	if p != nil {
		return p
	}
	limit, p := c.query.listLimit()
	if p != nil {
		return p
	}
	after, p := c.query.afterName()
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
	doc := c.newDocument(jsonType)
	doc.writeLocks(c.revision, locks, more)
	doc.end()
	return nil
}

// appendHeldBy appends the field holder, which is null if nobody holds the lock.
func appendHeldBy(b []byte, h *store.LockHolder) []byte {
	b = append(b, `,"holder":`...)
	if h == nil {
		return append(b, "null"...)
	}
	b = appendHolderFields(append(b, '{'), holderMessage(*h))
	b = appendDuration(b, `,"remaining":`, h.RemainingMS)
	return append(b, '}')
}

// holderMessage converts a holder from the store's type to that of results.
func holderMessage(h store.LockHolder) *trivetpb.LockHolder {
	return &trivetpb.LockHolder{Token: h.Token, Lease: h.Lease, Owner: h.Owner, TtlMs: h.TTLMS}
}

// encodeLockRenewed encodes the renewal of a lock.
func encodeLockRenewed(name []byte, h *trivetpb.LockHolder) []byte {
	b := strictjson.AppendBytes([]byte{'{'}, "name", name)
	b = appendNumber(b, `,"token":`, h.Token)
	b = appendNumber(b, `,"lease":`, h.Lease)
	b = appendDuration(b, `,"ttl":`, h.TtlMs)
	b = appendDuration(b, `,"remaining":`, h.TtlMs)
	return append(b, '}', '\n')
}

// encodeLock encodes the holder and the queue of a lock.
func encodeLock(name []byte, info store.LockInfo) []byte {
	b := strictjson.AppendBytes([]byte{'{'}, "name", name)
	b = appendHeldBy(b, info.Holder)
	b = append(b, `,"queue":[`...)
	for i, waiter := range info.Queue {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendNumber(b, `{"token":`, waiter.Token)
		b = appendText(append(b, ','), "owner", waiter.Owner)
		b = appendDuration(b, `,"remaining":`, waiter.RemainingMS)
		b = append(b, '}')
	}
	b = appendNumber(b, `],"waiting":`, uint64(info.Waiting))
	return append(b, '}', '\n')
}

// writeLocks writes a page of locks.
func (w *writer) writeLocks(revision uint64, locks []store.LockInfo, more bool) {
	w.buf.b = appendNumber(w.buf.b, `{"revision":`, revision)
	w.buf.b = append(w.buf.b, `,"locks":`...)
	w.appendArray(len(locks), func(b []byte, i int) []byte {
		b = strictjson.AppendBytes(append(b, '{'), "name", locks[i].Name)
		b = appendHeldBy(b, locks[i].Holder)
		return append(appendNumber(b, `,"waiting":`, uint64(locks[i].Waiting)), '}')
	})
	if more {
		w.buf.b = appendNext(w.buf.b, []byte(locks[len(locks)-1].Name))
	}
	w.buf.b = append(w.buf.b, '}', '\n')
}
