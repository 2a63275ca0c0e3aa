package h1

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"
)

const (
	// maxKeptRequest is the largest request buffer that a connection keeps; larger ones come from bufferPool.
	// requestHead is the room reserved for the request line and headers.
	maxKeptRequest = 32 << 10
	requestHead    = 2 << 10
	// MaxResponseHeader is the maximum size of a response's headers, in bytes.
	MaxResponseHeader = 64 << 10
	// maxInterim limits the number of informational (1xx) responses.
	maxInterim = 5
)

var (
	// ErrUseTransport means that nothing was sent and the request must use the Transport, because the pool is
	// closed or at its connection limit, or the request needs escaping or validation.
	ErrUseTransport = errors.New("request must be sent through net/http")
	// ErrRefused means that nothing was sent, because Post.OnConn returned false.
	ErrRefused = errors.New("the request was withdrawn")
)

// Post is a POST request. Conns does not retain it.
type Post struct {
	// Base is the member's URL, and Path is appended to its path. Path and Query are already percent-encoded.
	Base  *url.URL
	Path  string
	Query []string
	// Header holds all fields except Host and Content-Length, in the order sent. A member skips parsing headers
	// that are identical to the previous request's.
	Header []Field
	Body   []byte
	// OnConn, if set, is called once the request has a connection. Returning false prevents the send.
	OnConn func() bool
}

// Field is one line of a header. Name is in its canonical form.
type Field struct{ Name, Value string }

// Exchange is one request and response over Conns, and serves as the response body. It is canceled with
// Interrupt, because watching a context would be a large part of the cost of a short request.
//
// The zero value is ready for a single use. Interrupt is safe for concurrent use; everything else is confined
// to the goroutine that calls Do.
type Exchange struct {
	// Watchdog is reset by each read, and after each Chunk of a long request is written. Link identifies the
	// connection; Do sets it before sending.
	Watchdog Watchdog
	Link     *Link

	mu    sync.Mutex
	cause error
	// c is the connection, from when it is acquired until Close. stopDial is set if it had to be dialed.
	c        *conn
	stopDial context.CancelCauseFunc

	conns *Conns
	sent  bool
	body  io.Reader
	// The connection can be reused if the response allows it (reusable) and was read to its end (complete).
	reusable, complete bool
}

// Do sends the request and returns once the response headers have arrived. The Body is x, and must be closed.
// The connection owns the Response and its Header, which are valid until then.
func (x *Exchange) Do(cs *Conns, p *Post) (*http.Response, error) {
	x.conns = cs
	if !p.plain() {
		return nil, ErrUseTransport
	}
	c, err := x.connect(p.Base)
	if err != nil {
		return nil, x.explain(err)
	}
	if p.OnConn != nil && !p.OnConn() {
		x.release(true)
		return nil, ErrRefused
	}
	x.sent, x.Link, c.limit.watchdog = true, &c.link, x.Watchdog
	resp, err := c.exchange(p)
	if err != nil {
		x.release(false)
		return nil, x.explain(err)
	}
	x.body, x.reusable = resp.Body, !resp.Close
	resp.Body = x
	return resp, nil
}

// Sent reports whether Do may have sent a byte of the request.
func (x *Exchange) Sent() bool { return x.sent }

// Interrupt makes Do or Read fail with cause. Only the first cause is kept. It has no effect after Close.
func (x *Exchange) Interrupt(cause error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.cause != nil {
		return
	}
	x.cause = cause
	if x.c != nil {
		x.c.interrupt()
	} else if x.stopDial != nil {
		x.stopDial(cause)
	}
}

// connect acquires an idle connection or dials a new one.
func (x *Exchange) connect(node *url.URL) (*conn, error) {
	c := x.conns.take(node)
	if c == nil {
		return nil, ErrUseTransport
	}
	if c.conn == nil {
		if err := x.dial(c); err != nil {
			c.close()
			return nil, err
		}
	}
	x.mu.Lock()
	cause := x.cause
	if cause == nil {
		x.c = c
	}
	x.mu.Unlock()
	if cause != nil {
		c.put()
		return nil, cause
	}
	return c, nil
}

// dial connects c. Interrupt cancels it.
func (x *Exchange) dial(c *conn) error {
	ctx, stop := context.WithCancelCause(x.conns.ctx)
	defer stop(nil)
	x.mu.Lock()
	cause := x.cause
	x.stopDial = stop
	x.mu.Unlock()
	if cause != nil {
		return cause
	}
	return c.connect(ctx)
}

// explain returns the cause of the interruption if x was interrupted or the pool's context has ended, and
// otherwise err.
func (x *Exchange) explain(err error) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.cause != nil {
		return x.cause
	}
	if cause := context.Cause(x.conns.ctx); cause != nil {
		return cause
	}
	return err
}

// release returns the connection to the pool if it is clean (has no data in flight) and x was not interrupted.
// Otherwise it closes the connection.
func (x *Exchange) release(clean bool) {
	x.mu.Lock()
	c, interrupted := x.c, x.cause != nil
	x.c = nil
	x.mu.Unlock()
	if clean && !interrupted { // an interrupt leaves the connection with an expired deadline
		c.put()
	} else {
		c.abort()
	}
}

// Read reads the response body.
func (x *Exchange) Read(p []byte) (int, error) {
	if x.c == nil {
		return 0, http.ErrBodyReadAfterClose
	}
	n, err := x.body.Read(p)
	if err == io.EOF {
		x.complete = true
	} else if err != nil {
		err = x.explain(err)
	}
	return n, err
}

// Buffer returns a buffer for a response of the given size, which is negative if unknown. It is valid until
// Close.
func (x *Exchange) Buffer(size int64) *bytes.Buffer { return x.c.buffer(size) }

// Close ends the exchange. It returns the connection to the pool if the response allows reuse and was read to
// its end, no further data is buffered, and x was not interrupted.
func (x *Exchange) Close() error {
	if x.c != nil {
		x.c.releaseBuffer()
		x.release(x.reusable && x.complete && x.c.r.Buffered() == 0)
	}
	return nil
}

// interrupt makes all pending and future I/O fail.
func (c *conn) interrupt() { _ = c.conn.SetDeadline(time.Unix(1, 0)) }

// exchange writes the request and reads the response headers.
func (c *conn) exchange(p *Post) (*http.Response, error) {
	failed := c.write(p)
	if errors.Is(failed, net.ErrClosed) {
		return nil, failed
	}
	// The member may have responded even if the write failed.
	for range maxInterim {
		c.limit.left = MaxResponseHeader
		resp, err := c.heads.read(c.r)
		switch {
		case err != nil && failed != nil:
			return nil, failed
		case err != nil:
			return nil, err
		case resp.StatusCode >= 200 || resp.StatusCode == http.StatusSwitchingProtocols:
			c.limit.left = math.MaxInt64
			resp.Close = resp.Close || failed != nil || resp.StatusCode < 200
			return resp, nil
		}
	}
	return nil, fmt.Errorf("more than %d informational responses", maxInterim)
}

// write writes the request in one piece, or a long one in chunks that count as progress.
func (c *conn) write(p *Post) error {
	out, size := &c.out, requestHead+len(p.Body)
	if size > maxKeptRequest {
		out = GetBuffer()
		defer PutBuffer(out)
	}
	out.Grow(size)
	rest := append(p.appendHead(out.AvailableBuffer()), p.Body...)
	for ; len(rest) > Chunk; rest = rest[Chunk:] {
		if _, err := c.conn.Write(rest[:Chunk]); err != nil {
			return err
		}
		c.limit.watchdog.moved()
	}
	_, err := c.conn.Write(rest)
	return err
}

// limitedReader reads at most left more bytes.
type limitedReader struct {
	conn     net.Conn
	left     int64
	watchdog Watchdog
}

var errHeaderTooLarge = fmt.Errorf("response headers exceed %d bytes", MaxResponseHeader)

func (l *limitedReader) Read(p []byte) (int, error) {
	if l.left <= 0 {
		return 0, errHeaderTooLarge
	}
	n, err := l.conn.Read(p[:min(int64(len(p)), l.left)])
	l.left -= int64(n)
	l.watchdog.moved()
	return n, err
}
