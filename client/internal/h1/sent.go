package h1

import (
	"context"
	"net"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
)

// Was a byte of the request sent? If a write failed without an answer, that decides between
// "certainly not applied" and "unknown". net/http does not say. So every connection counts the
// writes to it, and each attempt compares that count with what it was when the attempt got the
// connection.

// countedConn counts the writes that have begun.
type countedConn struct {
	net.Conn
	begun  atomic.Int64
	sealed atomic.Bool
	link   Link
}

// Write writes p, unless the connection is sealed. It first counts the write and then checks the
// seal, while seal first sets the seal and then reads the count. So a write that seal did not count
// finds the seal, sends nothing, and is no longer counted. Whoever reads the count in between
// counts a write that sends nothing, which errs on the safe side.
func (c *countedConn) Write(p []byte) (int, error) {
	c.begun.Add(1)
	if c.sealed.Load() {
		c.begun.Add(-1)
		return 0, net.ErrClosed
	}
	return c.Conn.Write(p)
}

// seal stops all later writes, and returns how many have begun before.
func (c *countedConn) seal() int64 {
	c.sealed.Store(true)
	return c.begun.Load()
}

// SendTracker finds out whether one attempt has sent anything.
type SendTracker struct {
	mu    sync.Mutex
	conns []*countedConn
	// before is the count of each connection when the attempt got it.
	before []int64
	// blind: the attempt got a connection that does not count. refused: OnConn has refused one.
	blind, refused bool
	// retired: the last connection was retired, and nothing was written to it.
	retired bool
	// OnConn is asked about each connection before anything is written to it. If it returns false,
	// nothing is. May be nil.
	OnConn func() bool
}

// Watch returns a context that tells s which connections a request gets. That is usually one; more
// if net/http finds that an idle connection was closed before it could write to it.
func (s *SendTracker) Watch(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		conn := info.Conn
		for { // through TLS
			above, ok := conn.(interface{ NetConn() net.Conn })
			if !ok {
				break
			}
			conn = above.NetConn()
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		cc, ok := conn.(*countedConn)
		if !ok {
			s.blind = true
			return
		}
		if s.retired = !cc.link.usable(); s.retired {
			cc.seal()
			return
		}
		s.conns = append(s.conns, cc)
		s.before = append(s.before, cc.begun.Load())
		if s.OnConn != nil && !s.OnConn() {
			s.refused = true
			cc.seal()
		}
	}})
}

// Link returns the attempt's connection, or nil if it has none.
func (s *SendTracker) Link() *Link {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.conns) == 0 {
		return nil
	}
	return &s.conns[len(s.conns)-1].link
}

// TakeRetired reports, once, whether the request failed because net/http chose a retired connection.
// That connection is now closed, and the request should be repeated.
func (s *SendTracker) TakeRetired() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	retired := s.retired
	s.retired = false
	return retired
}

// Refused reports whether OnConn has refused a connection. Nothing was sent over it then.
func (s *SendTracker) Refused() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.refused
}

// NothingSent reports whether a failed attempt has sent nothing, and makes sure that it will not
// send anything later: net/http may still be about to write. It stops all writes to the attempt's
// connections. That harms no other request, because with HTTP/1 a connection has one request at a
// time, and that of a failed attempt is not used again.
func (s *SendTracker) NothingSent() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	nothing := !s.blind
	for i, cc := range s.conns {
		if cc.seal() != s.before[i] {
			nothing = false
		}
	}
	return nothing
}
