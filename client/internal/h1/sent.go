package h1

import (
	"context"
	"net"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
)

// If a write fails without a response, its outcome is "not applied" only if no byte was sent, which net/http
// does not report. So each connection counts its writes, and an attempt compares the count with its value when
// the attempt acquired the connection.

// countedConn is a connection that counts the Write calls that have begun.
type countedConn struct {
	net.Conn
	begun  atomic.Int64
	sealed atomic.Bool
	link   Link
}

// Write writes p unless the connection is sealed. It increments the count before checking the seal, while seal
// sets the seal before reading the count. A write that seal did not count therefore sees the seal and sends
// nothing. seal may count a write that sends nothing, which errs on the safe side.
func (c *countedConn) Write(p []byte) (int, error) {
	c.begun.Add(1)
	if c.sealed.Load() {
		c.begun.Add(-1)
		return 0, net.ErrClosed
	}
	return c.Conn.Write(p)
}

// seal blocks all later writes, and returns the number of writes started so far.
func (c *countedConn) seal() int64 {
	c.sealed.Store(true)
	return c.begun.Load()
}

// SendTracker determines whether an attempt has sent any bytes.
type SendTracker struct {
	mu    sync.Mutex
	conns []*countedConn
	// before holds each connection's write count at the time the attempt acquired it.
	before []int64
	// blind is set if the attempt got a connection that does not count writes. refused is set if OnConn
	// returned false.
	blind, refused bool
	// retired is set if net/http last chose a retired connection, to which nothing was written.
	retired bool
	// OnConn, if set, is called for each usable countedConn that the attempt acquires, before the request is
	// written to it. Returning false prevents the write.
	OnConn func() bool
}

// Watch returns a context that reports the request's connections to s. There is more than one if net/http finds
// an idle connection closed before writing to it.
func (s *SendTracker) Watch(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		conn := info.Conn
		for { // unwrap TLS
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

// TakeRetired reports whether the request failed because net/http chose a retired connection, and clears the
// flag. That connection is now closed, and the request should be retried.
func (s *SendTracker) TakeRetired() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	retired := s.retired
	s.retired = false
	return retired
}

// Refused reports whether OnConn rejected a connection, in which case nothing was sent on it.
func (s *SendTracker) Refused() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.refused
}

// NothingSent reports whether a failed attempt sent nothing. It also seals the attempt's connections, because
// net/http may still be about to write. That affects no other request: an HTTP/1 connection carries one request
// at a time, and is not reused after a failure.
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
