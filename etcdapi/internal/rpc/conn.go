package rpc

import (
	"context"
	"net"
	"strings"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"trivet/internal/h2"
)

const (
	// arriveTime is how long a message may take to arrive, writeTime how long the peer may take none of what is written.
	arriveTime = 30 * time.Second
	writeTime  = time.Minute
	// idleTime is how long a connection stays without calls.
	idleTime = 2 * time.Minute
	// lookTime is how often a connection looks for calls that have to end.
	lookTime = time.Second
	// spareWindow is how much more a stream takes than a message, so that a call never waits for a window.
	spareWindow = 2 * h2.WindowStep
)

// limits returns those of each connection.
func limits(o Options) h2.Options {
	return h2.Options{
		MaxStreams: 1 << 16, MaxHeaderBytes: maxHeaderBytes,
		StreamWindow: o.MaxMessage + spareWindow, ConnWindow: 16 << 20, OwnQuota: true, UnsentBytes: 1 << 20,
		PrefaceTime: arriveTime, WriteTime: writeTime, IdleTime: idleTime, PingPause: 50 * time.Millisecond,
	}
}

// conn is the h2.Protocol of a connection.
type conn struct {
	srv *Server
	// ctx is the parent of the contexts of calls without a deadline, timed of those whose caller has one.
	ctx, timed context.Context
	// looks says that endLate will be called. It is guarded by the connection's lock.
	looks bool
}

// limitedKey is the key under which a context says that the caller has set a deadline.
type limitedKey struct{}

// Limited reports whether the caller of this context's call has set its deadline, and not the server.
func Limited(ctx context.Context) bool { return ctx.Value(limitedKey{}) != nil }

// take serves a connection, unless the server stops.
func (s *Server) take(nc net.Conn) {
	ctx := grpcpeer.NewContext(context.Background(), &grpcpeer.Peer{Addr: nc.RemoteAddr()})
	s.conns.Take(nc, nil, &conn{srv: s, ctx: ctx, timed: context.WithValue(ctx, limitedKey{}, true)})
}

// Open begins the call whose header fields have arrived.
func (c *conn) Open(hc *h2.Conn, head *h2.Head) {
	var h header
	for _, f := range head.Fields {
		h.field(f, c.srv.metadata)
	}
	s := &stream{conn: c, method: c.srv.methods[h.path], held: h.kept}
	hc.Accept(&s.Stream, s)
	held := c.srv.held.Add(int64(h.kept))
	switch {
	case h.method != "POST" || !strings.HasPrefix(h.contentType, "application/grpc"):
		s.Headers([]hpack.HeaderField{{Name: ":status", Value: "415"}}, true)
	case head.TooLong:
		s.finish(status.Errorf(codes.ResourceExhausted, "the header fields have more than %d bytes", maxHeaderBytes))
	case s.method == nil:
		s.finish(c.srv.unknown(h.path))
	case h.encoding != "" && h.encoding != "identity":
		s.finish(status.Errorf(codes.Unimplemented, "messages compressed by %q are not taken: send them as they are", h.encoding))
	case h.bad:
		s.finish(status.Error(codes.Internal, "malformed grpc-timeout"))
	case held > c.srv.options.MaxHeld:
		s.finish(errManyRequests)
	default:
		s.open(&h)
		c.lookLater(hc)
	}
}

// lookLater has endLate called after lookTime. The connection's lock must be held.
func (c *conn) lookLater(hc *h2.Conn) {
	if !c.looks {
		c.looks = true
		time.AfterFunc(lookTime, func() { c.endLate(hc) })
	}
}

// endLate ends calls that hold memory while nobody waits for the end of their context: those whose request does not arrive, and those
// whose answer is not taken.
func (c *conn) endLate(hc *h2.Conn) {
	hc.Lock()
	defer hc.Unlock()
	c.looks = false
	for r := range hc.Receivers() {
		s := r.(*stream)
		unary := s.method.unary != nil
		over := unary && time.Now().After(s.until)
		// The server's own time is for making an answer. Who set none may take his time to read it.
		unwanted := over && s.limited
		arriving := unary && !s.ReceivedAll() || len(s.in) > 0 && s.size() > len(s.in)
		// A stream that nobody reads may stay, if it does not hold what its caller sends.
		holds := unary || len(s.in) > spareWindow
		switch {
		case arriving && (over || time.Since(s.since) >= arriveTime):
			s.finish(status.Error(codes.DeadlineExceeded, "the request has not arrived in time"))
		case !s.Waiting().IsZero() && holds && (unwanted || time.Since(s.Waiting()) >= writeTime):
			s.Reset(http2.ErrCodeCancel)
		case unary || len(s.in) > 0:
			c.lookLater(hc)
		}
	}
	hc.FlushApart()
}
