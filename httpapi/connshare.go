package httpapi

import (
	"container/list"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// minAnonymousConns is the least number of connections without a token that a secured server keeps.
const minAnonymousConns = 256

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

// addAnonymous lists a new connection. If the list is full, it waits for a place or until stop is
// closed. The oldest connection is evicted only after half of HeaderTimeout, so that a storm of
// legitimate handshakes makes progress.
func (s *Server) addAnonymous(share *connShare, nc net.Conn, stop <-chan struct{}) {
	for s.cfg.RequireToken && !s.anonymous.add(share, nc, max(s.cfg.MaxConns/8, minAnonymousConns), s.cfg.HeaderTimeout/2) {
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
		_ = oldest.Close() // its goroutine cleans up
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

// admitConn reports whether the request's connection may be served, and charges it to the caller.
func (c *call) admitConn() bool {
	if c.conn == nil || c.conn.share.settled.Load() {
		return true
	}
	if c.caller == nil {
		return !c.conn.overLimit
	}
	units := int64(1)
	if c.conn.overLimit {
		units = 2 // the listener's reserve is half of the budget's
	}
	share := &c.conn.share
	c.srv.anonymous.mu.Lock()
	defer c.srv.anonymous.mu.Unlock()
	if !share.settled.Load() && c.srv.connections.Take(c.name(), units) {
		share.name, share.units = c.name(), units
		c.srv.anonymous.settle(share)
	}
	return share.settled.Load()
}

// releaseConn returns the share of a closed connection.
func (s *Server) releaseConn(share *connShare) {
	s.anonymous.mu.Lock()
	defer s.anonymous.mu.Unlock()
	s.anonymous.settle(share)
	s.connections.Release(share.name, share.units)
}
