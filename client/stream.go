package client

import (
	"context"
	"fmt"
	"io"
	"mime"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"trivet/client/internal/failover"
	"trivet/client/internal/h1"
	"trivet/internal/tlsconn"
)

// stream is a response body that is read incrementally, by one goroutine. It ends when the client closes, its
// context ends, its member hangs (see stallGuard), or no data arrives for idle.
type stream struct {
	timeline *timeline
	header   http.Header
	body     io.ReadCloser
	idle     time.Duration
	stall    stallGuard
	ctx      context.Context
	// err is the error of a read that failed before the end of the body.
	err error
	// abort ends the stream with a reason; end ends it without one.
	abort func(cause error)
	end   func()
}

// openStream sends the request to one member, which must start a response of the given media type within
// timeout plus r.grace. The caller must close the stream.
func (c *Client) openStream(ctx context.Context, n *node, r *request, timeout, idle time.Duration, mediaType string) (*stream, *Error) {
	left := timeLeft(ctx)
	if ctx.Err() != nil || left <= 0 {
		return nil, r.noResponse(n, true, context.DeadlineExceeded)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(c.ctx, func() { cancel(ErrClosed) })
	s := &stream{ctx: ctx, idle: idle, abort: cancel, end: func() { stop(); cancel(nil) }}
	slow := time.AfterFunc(timeout+r.grace, func() { cancel(errSlow) })
	defer slow.Stop()
	resp, e := c.sendStream(ctx, n, r, min(left, timeout))
	if e != nil {
		s.end()
		return nil, e
	}
	if e := c.refusesStream(n, r, resp, mediaType); e != nil {
		resp.Body.Close()
		s.end()
		return nil, e
	}
	if s.timeline, e = c.timelineOf(r, n, resp); e != nil {
		resp.Body.Close()
		s.end()
		return nil, e
	}
	s.header, s.body = resp.Header, resp.Body
	s.stall.abort = cancel
	s.stall.monitor = func(move func()) func() { return c.monitorTransfer(n, s.header.Get("Trivet-Node"), move) }
	return s, nil
}

// refusesStream returns an error unless the response is the expected stream.
func (c *Client) refusesStream(n *node, r *request, resp *http.Response, mediaType string) *Error {
	encoding := resp.Header.Get("Content-Encoding")
	switch {
	case resp.StatusCode != http.StatusOK, mediaTypeOf(resp) != mediaType, encoding != "" && encoding != "identity":
	case c.ownTransport != nil && resp.ProtoMajor < 2 && resp.ContentLength < 0 && len(resp.TransferEncoding) == 0:
		// Such a body is delimited by the end of the connection, so truncation would go unnoticed.
	default:
		return nil
	}
	whole := *r
	whole.decode = func(*response) error {
		return fmt.Errorf("expected a %s stream with a length or chunked encoding", mediaType)
	}
	return c.receive(&whole, n, resp)
}

func mediaTypeOf(resp *http.Response) string {
	mediaType, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	return mediaType
}

// interrupted is the error of a stream that ended too early.
func (r *request) interrupted(n *node, err error) *Error {
	e := r.noResponse(n, false, err)
	e.Detail = "response was interrupted: " + err.Error()
	return e
}

// Read returns errFailover if the member hangs, and errIdle if no data arrives for s.idle.
func (s *stream) Read(p []byte) (int, error) {
	s.stall.wait(stallAfter, s.idle)
	n, err := s.body.Read(p)
	s.stall.done()
	if err != nil && err != io.EOF {
		if cause := context.Cause(s.ctx); cause == errIdle || cause == errFailover {
			err = cause
		}
		s.err = err
	}
	return n, err
}

func (s *stream) close() {
	s.end()
	s.body.Close()
}

// Calls use HTTP/1.1, which lets the client tell whether a write was sent (h1/sent.go). Watches are read-only
// and long-lived, so they share one HTTP/2 connection per member, negotiated by ALPN or, without TLS, by prior
// knowledge (RFC 9113, section 3.3). A lone watch has nothing to share and uses HTTP/1.1, which avoids HTTP/2's
// handoffs between goroutines on both sides.
//
// A proxy in front of a member may not support HTTP/2, and may respond with garbage, close the connection or
// hang. The client then tries HTTP/1.1 and, if that works, keeps using it for a while.

const (
	// streamWindow is the HTTP/2 flow control window of a stream, which bounds the memory buffered for a slow
	// watch. A stalled stream does not block the shared connection, whose window is large enough for all its
	// streams.
	streamWindow = 128 << 10
	// http1For is how long the client uses HTTP/1.1 with a node that does not speak HTTP/2.
	http1For = 5 * time.Minute
)

// streams manages the HTTP/2 connections of watches.
type streams struct {
	transport *http.Transport
	// active is the number of open streams.
	active atomic.Int32

	mu     sync.Mutex
	closed bool
	// open maps each connection to its address.
	open map[net.Conn]string
	// turns holds a semaphore of capacity 1 for each address, which admits one goroutine to dial the first
	// connection. Otherwise watches that start or fail over together would each dial their own.
	turns map[string]chan struct{}
}

// newStreams returns an empty connection pool. Dials are canceled when ctx ends.
func newStreams(ctx context.Context, cfg Config) *streams {
	s := &streams{transport: h1.NewTransport(ctx, cfg.conns()), open: map[net.Conn]string{}, turns: map[string]chan struct{}{}}
	dial := s.transport.DialContext
	s.transport.DialContext = func(dialCtx context.Context, network, address string) (net.Conn, error) {
		nc, err := dial(dialCtx, network, address)
		if err != nil {
			return nil, err
		}
		return s.track(nc, address)
	}
	s.transport.Protocols = new(http.Protocols)
	s.transport.Protocols.SetHTTP2(true)
	s.transport.Protocols.SetUnencryptedHTTP2(true)
	s.transport.HTTP2 = &http.HTTP2Config{
		MaxReceiveBufferPerStream: streamWindow,
		// Pings detect a dead connection, which its watches would otherwise keep reusing.
		SendPingTimeout: 10 * time.Second,
		PingTimeout:     5 * time.Second,
	}
	return s
}

// trackedConn is a connection that streams.close can close.
type trackedConn struct {
	net.Conn
	s *streams
}

func (s *streams) track(nc net.Conn, address string) (net.Conn, error) {
	t := &trackedConn{nc, s}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		nc.Close()
		return nil, ErrClosed
	}
	s.open[t] = address
	return t, nil
}

func (t *trackedConn) Close() error {
	t.s.mu.Lock()
	delete(t.s.open, t)
	t.s.mu.Unlock()
	return t.Conn.Close()
}

// close closes all connections. No watch may use them any more. CloseIdleConnections is not enough:
// a connection whose last stream has just ended may not count as idle yet.
func (s *streams) close() {
	s.mu.Lock()
	s.closed = true
	var open []net.Conn
	for nc := range s.open {
		open = append(open, nc)
	}
	s.mu.Unlock()
	for _, nc := range open {
		nc.Close()
	}
	s.transport.CloseIdleConnections()
}

// turn waits for permission to dial the first connection to a member, unless one exists. On success, the caller
// must call done. It fails only if ctx ends.
func (s *streams) turn(ctx context.Context, n *node) (done func(), err error) {
	address := failover.HostPort(n.Base)
	s.mu.Lock()
	turn := s.turns[address]
	if turn == nil {
		turn = make(chan struct{}, 1)
		s.turns[address] = turn
	}
	s.mu.Unlock()
	if s.connected(n, address) {
		return func() {}, nil
	}
	select {
	case turn <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if s.connected(n, address) { // release the semaphore now, or waiting watches would open serially, a round trip each
		<-turn
		return func() {}, nil
	}
	return func() { <-turn }, nil
}

// connected reports whether a connection to address is open and the node is known to support HTTP/2.
func (s *streams) connected(n *node, address string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range s.open {
		if a == address {
			return n.HTTP2.Load() == http2Proven
		}
	}
	return false
}

// sendStream is send for a streamed response. Concurrent streams share a connection.
func (c *Client) sendStream(ctx context.Context, n *node, r *request, left time.Duration) (*http.Response, *Error) {
	if c.streams == nil {
		return c.send(ctx, n, r, left)
	}
	alone := c.streams.active.Add(1) == 1
	over := sync.OnceFunc(func() { c.streams.active.Add(-1) })
	var resp *http.Response
	var e *Error
	if alone || r.fullTimeout || !c.triesHTTP2(n) { // a hedge needs its own connection: another stream's timeout may close a shared one
		resp, e = c.send(ctx, n, r, left)
	} else {
		resp, e = c.sendOverHTTP2(ctx, n, r, left)
	}
	if e != nil {
		over()
		return nil, e
	}
	resp.Body = &closingBody{resp.Body, over}
	return resp, nil
}

// sendOverHTTP2 is send over HTTP/2, or over HTTP/1.1 if the node does not speak it.
func (c *Client) sendOverHTTP2(ctx context.Context, n *node, r *request, left time.Duration) (*http.Response, *Error) {
	done, err := c.streams.turn(ctx, n)
	if err != nil {
		return nil, r.noResponse(n, true, err)
	}
	defer done()
	if e := c.admit(ctx, n, r); e != nil { // during the turn, so that watches that start together share one probe
		return nil, e
	}
	if !c.triesHTTP2(n) { // another watch has meanwhile found that the node lacks HTTP/2
		return c.send(ctx, n, r, left)
	}
	proven := n.HTTP2.Load() == http2Proven
	began := time.Now()
	trial, cancel := context.WithCancelCause(ctx)
	responded := func() bool { return true }
	if !proven {
		// A proxy may hang on HTTP/2, so reserve half the time for HTTP/1.1.
		responded = time.AfterFunc(left/2, func() { cancel(errSlow) }).Stop
	}
	trial = httptrace.WithClientTrace(trial, &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) { r.sharedConn = info.Conn }})
	resp, err := c.streams.transport.RoundTrip(c.httpRequest(trial, n, r, h1.NewBody(nil), left))
	if err == nil && responded() {
		n.HTTP2.Store(http2Proven)
		c.noteResponder(n, r, resp)
		resp.Body = &closingBody{resp.Body, func() { cancel(nil) }}
		return resp, nil
	}
	if err == nil {
		resp.Body.Close()
		err = errSlow
	}
	cancel(nil)
	if proven {
		n.HTTP2.Store(0) // reset to unknown, so that the next attempt may fall back to HTTP/1.1
	}
	left -= time.Since(began)
	if proven || ctx.Err() != nil || isDialError(err) || tlsconn.WillNotPass(err) || left <= 0 {
		if context.Cause(ctx) == errSlow {
			err = errSlow
		}
		return nil, r.noResponse(n, true, err)
	}
	resp, e := c.send(ctx, n, r, left)
	if e == nil {
		c.cfg.Logger.Debug("trivet: member does not support HTTP/2", "node", n.URL, "error", err)
		n.HTTP2.Store(int64(time.Since(c.start)+http1For) + http2Proven)
	}
	return resp, e
}

// closingBody calls a function when it is closed.
type closingBody struct {
	io.ReadCloser
	closed func()
}

func (b *closingBody) Close() error {
	err := b.ReadCloser.Close()
	b.closed()
	return err
}

// http2Proven is the value of node.HTTP2 after a response over HTTP/2. Zero means unknown. A greater value is
// the time until which HTTP/2 is disabled, in nanoseconds since Client.start. Such a time is offset by
// http2Proven to keep it distinct from the other values.
const http2Proven = 1

// triesHTTP2 reports whether to use HTTP/2 with the node.
func (c *Client) triesHTTP2(n *node) bool {
	until := n.HTTP2.Load()
	return until <= http2Proven || until < int64(c.now())
}
