package listen

import (
	"container/list"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// MinAnonymousConns is the lower bound of a secured server's limit on connections that have not presented a
// token.
const MinAnonymousConns = 256

// anonymousConns lists a secured server's connections that have not shown a valid token, oldest
// first. Limiting them bounds the memory for handshakes and headers, and keeps slots for clients with
// a token.
type anonymousConns struct {
	mu    sync.Mutex
	conns list.List // of anonymousConn
}

type anonymousConn struct {
	net.Conn
	accepted time.Time
}

// connShare records what a connection is charged to: the first token name that it shows.
type connShare struct {
	// settled is set once the connection is charged to a name, or closed.
	settled atomic.Bool
	// Guarded by anonymousConns.mu.
	place *list.Element
	name  string
	units int64
}

// addAnonymous adds a new connection to the list of anonymous ones, if the server is secured. If the list is
// full, it evicts the oldest connection, but only once that is half of HeaderTimeout old, so that a storm of
// legitimate handshakes makes progress. Until then it waits for a free place, or for stop to be closed.
// The list holds an eighth of MaxConns, but at least MinAnonymousConns.
func (s *Server) addAnonymous(share *connShare, nc net.Conn, stop <-chan struct{}) {
	for s.cfg.Secured && !s.anonymous.add(share, nc, max(s.cfg.MaxConns/8, MinAnonymousConns), s.cfg.HeaderTimeout/2) {
		select {
		case <-time.After(5 * time.Millisecond):
		case <-stop:
			return
		}
	}
}

func (a *anonymousConns) add(share *connShare, nc net.Conn, limit int, grace time.Duration) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.conns.Len() >= limit {
		oldest := a.conns.Front().Value.(anonymousConn)
		if time.Since(oldest.accepted) < grace {
			return false
		}
		a.conns.Remove(a.conns.Front())
		_ = oldest.Close() // the connection's goroutine cleans up
	}
	share.place = a.conns.PushBack(anonymousConn{nc, time.Now()})
	return true
}

// settle takes a connection off the list. The caller holds a.mu.
func (a *anonymousConns) settle(share *connShare) {
	share.settled.Store(true)
	if share.place != nil {
		a.conns.Remove(share.place)
	}
}

// Admit reports whether a request on the connection may be served. The first authenticated one charges
// the connection to its token name.
func (c *Conn) Admit(name string, authenticated bool) bool {
	if c.share.settled.Load() {
		return true
	}
	if !authenticated {
		return !c.overLimit
	}
	units := int64(1)
	if c.overLimit {
		units = 2 // the listener's reserve is an eighth and the budget's a quarter, so these connections count twice
	}
	share := &c.share
	c.srv.anonymous.mu.Lock()
	defer c.srv.anonymous.mu.Unlock()
	if !share.settled.Load() && c.srv.cfg.ConnBudget.Take(name, units) {
		share.name, share.units = name, units
		c.srv.anonymous.settle(share)
	}
	return share.settled.Load()
}

// releaseConn returns the share of a closed connection.
func (s *Server) releaseConn(share *connShare) {
	s.anonymous.mu.Lock()
	defer s.anonymous.mu.Unlock()
	s.anonymous.settle(share)
	s.cfg.ConnBudget.Release(share.name, share.units)
}
