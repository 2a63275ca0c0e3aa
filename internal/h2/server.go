package h2

import (
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/net/http2/hpack"
)

// Options has the limits of each connection. All but PingPause must be positive.
type Options struct {
	// MaxStreams is how many streams may be open at one time.
	MaxStreams int
	// MaxHeaderBytes is the most bytes of the header fields of a request, as HTTP/2 counts them.
	MaxHeaderBytes int
	// StreamWindow is how many bytes the peer may send on a stream beyond what is Consumed, ConnWindow on all together. Both are 64 KiB at least.
	StreamWindow, ConnWindow int
	// OwnQuota says that the Protocol limits the memory of what it receives. Bytes then count against ConnWindow only until they have arrived.
	OwnQuota bool
	// UnsentBytes is about how many bytes wait to be written before whoever has more waits too; at most 1 MiB.
	UnsentBytes int
	// PrefaceTime is how long the peer may take to begin, WriteTime how long it may take none of what is written, and IdleTime how
	// long it may have no stream.
	PrefaceTime, WriteTime, IdleTime time.Duration
	// PingPause is the least time between the answers to two pings; see ping.go.
	PingPause time.Duration
}

// Protocol gives the streams of one connection their meaning.
type Protocol interface {
	// Open is called for each new stream, and must pass it to c.Accept. The head and its slice are valid until it returns.
	Open(c *Conn, h *Head)
}

// Head is how a stream begins.
type Head struct {
	// Fields are as the peer sent them: nothing has checked them.
	Fields []hpack.HeaderField
	// TooLong says that fields are left out because of Options.MaxHeaderBytes.
	TooLong bool
	// Last says that no data follows.
	Last bool
}

// Server has connections, and the workers for their calls. All methods can be called concurrently.
type Server struct {
	options Options
	workers workers

	mu               sync.Mutex
	conns            map[*Conn]struct{}
	retiring, closed bool
	ended            chan struct{} // closed once closed is set and conns is empty
}

// NewServer returns a server without connections.
func NewServer(o Options) *Server {
	return &Server{options: o, conns: map[*Conn]struct{}{}, ended: make(chan struct{})}
}

// Take begins to serve a connection, and closes it in the end; at once if the server stops. read is what was read from it already, and
// is the server's from now on.
func (s *Server) Take(nc net.Conn, read []byte, p Protocol) {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		nc.Close()
		return
	}
	c := newConn(s, nc, read, p)
	c.retired = s.retiring
	s.conns[c] = struct{}{}
	s.mu.Unlock()
	go func() {
		c.serve()
		s.mu.Lock()
		defer s.mu.Unlock()
		if delete(s.conns, c); s.closed && len(s.conns) == 0 {
			close(s.ended)
		}
	}()
}

// stop takes no more connections, and returns those there are.
func (s *Server) stop() []*Conn {
	s.workers.end()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed && len(s.conns) == 0 {
		close(s.ended)
	}
	s.closed = true
	return slices.Collect(maps.Keys(s.conns))
}

// Retire is Conn.Retire for all connections, also for those that are taken later.
func (s *Server) Retire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.retiring = true
	for c := range s.conns {
		c.Lock()
		c.Retire()
		c.Unlock()
	}
}

// Stop takes no more connections. The channel is closed when all have ended, with their calls.
func (s *Server) Stop() <-chan struct{} {
	s.stop()
	return s.ended
}

// Close cuts all connections off. It does not wait for their calls.
func (s *Server) Close() {
	var closing sync.WaitGroup
	for _, c := range s.stop() {
		closing.Go(func() { c.nc.Close() }) // TLS waits up to five seconds for a peer that does not read
	}
	closing.Wait()
}

// Shutdown takes no more connections or streams, and returns when all calls have ended. What is left when ctx ends is cut off, and the error is ctx's.
func (s *Server) Shutdown(ctx context.Context) error {
	for _, c := range s.stop() {
		c.Lock()
		c.leave()
		c.Unlock()
	}
	select {
	case <-s.ended:
		return nil
	case <-ctx.Done():
		s.Close()
		<-s.ended
		return ctx.Err()
	}
}
