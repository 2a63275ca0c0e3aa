package client

import (
	"context"
	"errors"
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

// stream is the body of an answer that is read as it arrives. It belongs to one goroutine. It ends
// with the Client, with the context that it was opened with, and if nothing arrives for longer than
// idle.
type stream struct {
	timeline *timeline
	header   http.Header
	body     io.ReadCloser
	idle     time.Duration
	timer    *time.Timer
	ctx      context.Context
	// abort ends the stream with a reason; end ends it without one.
	abort func(cause error)
	end   func()
}

// errIdle ends a stream because nothing arrived for too long.
var errIdle = errors.New("timed out waiting for data")

// openStream sends the request to one node, which must answer within timeout, with a body of
// the media type. The caller must close the stream.
func (c *Client) openStream(ctx context.Context, n *node, r *request, timeout, idle time.Duration, mediaType string) (*stream, *Error) {
	left := timeLeft(ctx)
	if ctx.Err() != nil || left <= 0 {
		return nil, r.noAnswer(n, true, context.DeadlineExceeded)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(c.ctx, func() { cancel(ErrClosed) })
	s := &stream{ctx: ctx, idle: idle, abort: cancel, end: func() { stop(); cancel(nil) }}
	slow := time.AfterFunc(timeout, func() { cancel(errSlow) })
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
	s.timer = time.AfterFunc(idle, func() { cancel(errIdle) })
	s.timer.Stop()
	return s, nil
}

// refusesStream returns why the answer is not the stream that was asked for; nil if it is.
func (c *Client) refusesStream(n *node, r *request, resp *http.Response, mediaType string) *Error {
	encoding := resp.Header.Get("Content-Encoding")
	switch {
	case resp.StatusCode != http.StatusOK, mediaTypeOf(resp) != mediaType, encoding != "" && encoding != "identity":
	case c.ownTransport != nil && resp.ProtoMajor < 2 && resp.ContentLength < 0 && len(resp.TransferEncoding) == 0:
		// Such a body ends when the connection does: a part of it would look complete.
	default:
		return nil
	}
	whole := *r
	whole.decode = func(*answer) error {
		return fmt.Errorf("expected a %s stream with a length or chunked encoding", mediaType)
	}
	return c.receive(&whole, n, resp)
}

func mediaTypeOf(resp *http.Response) string {
	mediaType, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	return mediaType
}

// brokenOff is the error of a stream that ended too early.
func (r *request) brokenOff(n *node, err error) *Error {
	e := r.noAnswer(n, false, err)
	e.Detail = "response was interrupted: " + err.Error()
	return e
}

// Read reads what has arrived. The error is errIdle if nothing did for too long.
func (s *stream) Read(p []byte) (int, error) {
	s.timer.Reset(s.idle)
	n, err := s.body.Read(p)
	s.timer.Stop()
	if cause := context.Cause(s.ctx); err != nil && err != io.EOF && (cause == errIdle || cause == errElsewhere) {
		err = cause
	}
	return n, err
}

func (s *stream) close() {
	s.timer.Stop()
	s.end()
	s.body.Close()
}

// Calls use HTTP/1.1, where a connection has one request at a time: so it is known whether a byte
// of a write was sent (h1/sent.go). Watches change nothing, and last. They share one connection to
// each node, over HTTP/2: with prior knowledge if there is no TLS (RFC 9113, section 3.3), else by
// ALPN. A single watch needs a connection of its own in any case, and is better off with HTTP/1.1.
// There net/http reads in the goroutine that wants the data, and the node writes a frame with one
// system call, while HTTP/2 hands it from goroutine to goroutine, one to three times on either
// side.
//
// A proxy in front of a node may not speak HTTP/2. That shows in an answer that is not HTTP/2, in a
// closed connection, or in silence. Then the client asks over HTTP/1.1, and if that works it uses
// HTTP/1.1 for a while.

const (
	// streamWindow is how much of a stream a node may send before it is read. That is the memory
	// that a watch with a busy caller takes in this process. It does not hold up the shared
	// connection, whose own window has room for all its streams.
	streamWindow = 128 << 10
	// http1For is how long the client uses HTTP/1.1 with a node that does not speak HTTP/2.
	http1For = 5 * time.Minute
)

// streams is the connections of watches.
type streams struct {
	transport *http.Transport
	// active is how many answers are being read.
	active atomic.Int32

	mu     sync.Mutex
	closed bool
	// open has the connections, with their addresses.
	open map[net.Conn]string
	// turns has, for each address, a channel with room for one: the goroutine that fills it may
	// make the first connection. Otherwise all watches that begin or lose their node at the same
	// moment would make one each.
	turns map[string]chan struct{}
}

// newStreams returns the connections of a client. Dialling ends when ctx does.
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
		// Pings find a connection whose other end is gone. Otherwise all its watches would come
		// back to it.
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

// turn waits until this goroutine may make the first connection to a node; it does not wait if
// there is one. done must be called afterwards. The error is the context's.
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
	if s.connected(n, address) { // otherwise all that have waited would take a round trip each, in turn
		<-turn
		return func() {}, nil
	}
	return func() { <-turn }, nil
}

// connected reports whether there is a connection to a node that has responded over HTTP/2.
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

// sendStream is send for an answer that is read as it arrives. If there are several such answers,
// they share a connection.
func (c *Client) sendStream(ctx context.Context, n *node, r *request, left time.Duration) (*http.Response, *Error) {
	if c.streams == nil {
		return c.send(ctx, n, r, left)
	}
	alone := c.streams.active.Add(1) == 1
	over := sync.OnceFunc(func() { c.streams.active.Add(-1) })
	var resp *http.Response
	var e *Error
	if alone || r.patient || !c.triesHTTP2(n) { // the timeout of another stream closes a shared connection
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
		return nil, r.noAnswer(n, true, err)
	}
	defer done()
	if !c.triesHTTP2(n) { // another watch has found out meanwhile
		return c.send(ctx, n, r, left)
	}
	proven := n.HTTP2.Load() == http2Proven
	began := time.Now()
	trial, cancel := context.WithCancelCause(ctx)
	answered := func() bool { return true }
	if !proven {
		// Something that accepts HTTP/2, does not understand it and says nothing must not use up
		// all the time: the rest is for HTTP/1.1.
		answered = time.AfterFunc(left/2, func() { cancel(errSlow) }).Stop
	}
	trial = httptrace.WithClientTrace(trial, &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) { r.sharedConn = info.Conn }})
	resp, err := c.streams.transport.RoundTrip(c.httpRequest(trial, n, r, h1.NewBody(nil), left))
	if err == nil && answered() {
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
		n.HTTP2.Store(0) // find out again
	}
	left -= time.Since(began)
	if proven || ctx.Err() != nil || isDialError(err) || tlsconn.WillNotPass(err) || left <= 0 {
		if context.Cause(ctx) == errSlow {
			err = errSlow
		}
		return nil, r.noAnswer(n, true, err)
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

// http2Proven is the value of node.http2 after an answer over HTTP/2. A greater value is for a node
// that has failed to give one: it says until when not to try again, as nanoseconds since
// start plus http2Proven. 0 is for not known.
const http2Proven = 1

// triesHTTP2 reports whether to use HTTP/2 with the node.
func (c *Client) triesHTTP2(n *node) bool {
	until := n.HTTP2.Load()
	return until <= http2Proven || until < int64(c.now())
}
