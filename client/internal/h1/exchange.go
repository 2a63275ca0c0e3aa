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
	// maxKeptRequest is the largest request buffer that a connection keeps; larger ones come from
	// bufferPool. requestHead is room for what comes before the body.
	maxKeptRequest = 32 << 10
	requestHead    = 2 << 10
	// MaxAnswerHeader is the most bytes that the header of an answer may have.
	MaxAnswerHeader = 64 << 10
	// maxInterim is the most interim answers (status 1xx) before an answer.
	maxInterim = 5
)

var (
	// ErrUseTransport says that nothing was sent, and that the request has to go through the Transport: all
	// connections to its node are in use, or its head is not plain.
	ErrUseTransport = errors.New("request must be sent through net/http")
	// ErrRefused says that nothing was sent, because Post.OnConn returned false.
	ErrRefused = errors.New("the request was withdrawn")
)

// Post is a POST request. Conns keeps nothing of it.
type Post struct {
	// Base is the node's URL. Path follows its path, and is percent-encoded, as are the parameters of Query.
	Base  *url.URL
	Path  string
	Query []string
	// Header is all fields but Host and Content-Length. They are sent in this order; a node does not parse
	// them again if their bytes are those of the request before.
	Header []Field
	Body   []byte
	// OnConn is called when the request has got its connection. If it returns false, nothing is sent. May be nil.
	OnConn func() bool
}

// Field is one line of a header. Name is in its canonical form.
type Field struct{ Name, Value string }

// Exchange is one request over Conns and its answer, and the body of that answer. It has Interrupt in place of a
// context, because to wait for the end of one is a large part of what a short request costs.
//
// The zero value is ready for one use. Any goroutine may call Interrupt at any time; everything else belongs
// to the one that calls Do.
type Exchange struct {
	// Watchdog is told of progress. Do sets Link once it has a connection.
	Watchdog Watchdog
	Link     *Link

	mu    sync.Mutex
	cause error
	// c is the connection from when the request has got it until the answer is closed. stopDial is set
	// if there was no idle one.
	c        *conn
	stopDial context.CancelCauseFunc

	conns *Conns
	sent  bool
	body  io.Reader
	// reusable: the connection can be used again once the answer is complete.
	reusable, complete bool
}

// Do sends the request, and returns the answer when its header has arrived. The answer's Body is x, and
// must be closed. The Response and its Header belong to the connection, and are valid until then.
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

// Interrupt makes Do, or the reading of the answer, fail with cause, wherever it is. Only the first cause
// counts. After Close it has no effect.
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

// connect gets the connection, an idle one or a new one.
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

// dial connects c, unless x is interrupted before or meanwhile.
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

// explain returns why x was interrupted, if it was, and otherwise err.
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

// release gives up the connection. clean says that nothing is on its way over it.
func (x *Exchange) release(clean bool) {
	x.mu.Lock()
	c, interrupted := x.c, x.cause != nil
	x.c = nil
	x.mu.Unlock()
	if clean && !interrupted { // or its deadline is in the past
		c.put()
	} else {
		c.abort()
	}
}

// Read reads the body of the answer.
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

// Buffer returns a buffer for reading an answer of this size, negative if that is not known. It may
// be used until Close.
func (x *Exchange) Buffer(size int64) *bytes.Buffer { return x.c.buffer(size) }

// Close ends the exchange. If the answer was read to its end, the connection serves another request.
func (x *Exchange) Close() error {
	if x.c != nil {
		x.c.releaseBuffer()
		x.release(x.reusable && x.complete && x.c.r.Buffered() == 0)
	}
	return nil
}

// interrupt ends all reading and writing, for good.
func (c *conn) interrupt() { _ = c.conn.SetDeadline(time.Unix(1, 0)) }

// exchange writes the request and reads the header of the answer.
func (c *conn) exchange(p *Post) (*http.Response, error) {
	failed := c.write(p)
	if errors.Is(failed, net.ErrClosed) {
		return nil, failed
	}
	// Even if sending has failed, there may be an answer.
	for range maxInterim {
		c.limit.left = MaxAnswerHeader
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

var errHeaderTooLarge = fmt.Errorf("response headers exceed %d bytes", MaxAnswerHeader)

func (l *limitedReader) Read(p []byte) (int, error) {
	if l.left <= 0 {
		return 0, errHeaderTooLarge
	}
	n, err := l.conn.Read(p[:min(int64(len(p)), l.left)])
	l.left -= int64(n)
	l.watchdog.moved()
	return n, err
}
