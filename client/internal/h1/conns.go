package h1

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"trivet/internal/tlsconn"
)

// Conns is the client's own HTTP/1.1 connections for batches. The goroutine that sends a batch has
// a connection to itself: it writes the request in one piece and reads the answer. net/http's
// Transport has two goroutines for each connection. To wake them, and to be woken by them, was half
// of what a single call cost the client.
//
// Those two goroutines do three things that Conns does in another way:
//
//   - They read an answer that comes before the request was sent completely, for example because it
//     is too large. Conns reads the answer when the request was sent, or sending has failed.
//   - They notice when the other end closes an idle connection. Conns checks that before it uses
//     the connection again (stale). If it cannot tell, the request fails. That is safe, because all
//     requests sent here may be sent again; the others use the Transport.
//   - They end a request when its context ends. Conns sets a deadline in the past then, which ends
//     all reading and writing.
type Conns struct {
	// Dial makes connections in the same way as the Transport's.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	tls  *tls.Config
	// maxPerNode is the most connections to one address. If all are in use, a request goes through
	// fallback.
	maxPerNode int
	fallback   http.RoundTripper

	mu     sync.Mutex
	closed bool
	idle   map[string][]*conn // by address, the last one used at the end
	count  map[string]int     // idle and in use, by address
	reaper *time.Timer        // runs reap; nil while no connection is idle

	longConns atomic.Int64 // connections with keepsLong
}

const (
	// Batches have 1/batchShareDivisor of Config.PerNode for themselves.
	batchShareDivisor = 2
	// idleTimeout is equal to the Transport's IdleConnTimeout.
	idleTimeout = 90 * time.Second
	// checkAfter is how long a connection must have been idle to be checked before it is used
	// again, because the check is a system call. If the other end closes a connection sooner than
	// that, the node is probably stopping, and the request fails as it would anyway.
	checkAfter = time.Second
	// maxKeptRequest is the largest request buffer that a connection keeps; larger ones come from
	// bufferPool. requestHead is room for what comes before the body, and for bytes.Buffer to find
	// the body's end.
	maxKeptRequest = 32 << 10
	requestHead    = 2 << 10
	// maxInitialBuffer is the largest buffer that is allocated in advance for a request.
	maxInitialBuffer = 2 << 20
	// A connection that has had an answer larger than longAnswer keeps a buffer of keptAnswer for
	// the next ones. That is enough for some dozens of lists, the usual number in a batch. At most
	// maxLongConns connections keep one, for all nodes together. That is more than batches of lists
	// need, and prevents that after hundreds of batches at once each idle connection holds a
	// megabyte.
	keptAnswer   = 1 << 20
	longAnswer   = 32 << 10
	maxLongConns = 32
	// MaxAnswerHeader is the most bytes that the header of an answer may have.
	MaxAnswerHeader = 64 << 10
	// maxInterim is the most interim answers (status 1xx) before an answer.
	maxInterim = 5
)

func NewConns(cfg Config, t *http.Transport) *Conns {
	cs := &Conns{
		Dial: t.DialContext, maxPerNode: cfg.PerNode / batchShareDivisor, fallback: t,
		idle: map[string][]*conn{}, count: map[string]int{},
	}
	// The Transport gets the rest of the connections.
	t.MaxConnsPerHost -= cs.maxPerNode
	cs.tls = cfg.clientTLS()
	cs.tls.NextProtos = []string{"http/1.1"}
	return cs
}

// conn is one connection.
type conn struct {
	conns   *Conns
	address string
	// conn is for reading and writing; raw is the connection below TLS, or the same without TLS.
	conn, raw net.Conn
	r         *bufio.Reader
	limit     limitedReader
	out       bytes.Buffer
	in        *bytes.Buffer // see Answer.Buffer; nil until it is needed
	keepsLong bool          // it may keep a buffer of keptAnswer until it is closed
	used      time.Time
}

// limitedReader reads at most left more bytes.
type limitedReader struct {
	conn net.Conn
	left int64
}

var errHeaderTooLarge = fmt.Errorf("the header of the answer is larger than %d bytes", MaxAnswerHeader)

func (l *limitedReader) Read(p []byte) (int, error) {
	if l.left <= 0 {
		return 0, errHeaderTooLarge
	}
	n, err := l.conn.Read(p[:min(int64(len(p)), l.left)])
	l.left -= int64(n)
	return n, err
}

// RoundTrip sends a request, which must have a Body or none, and returns the answer when its header
// has arrived. Like the Transport it tells an httptrace.ClientTrace in the request's context about
// the connection.
func (cs *Conns) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx := req.Context()
	c, err := cs.take(ctx, req.URL.Scheme, req.URL.Host)
	if err != nil {
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		}
		return nil, err
	}
	if c == nil {
		return cs.fallback.RoundTrip(req)
	}
	if trace := httptrace.ContextClientTrace(ctx); trace != nil && trace.GotConn != nil {
		trace.GotConn(httptrace.GotConnInfo{Conn: c.conn})
	}
	stop := context.AfterFunc(ctx, func() { _ = c.conn.SetDeadline(time.Unix(1, 0)) })
	resp, err := c.exchange(req)
	if err != nil {
		stop()
		c.abort()
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		}
		return nil, err
	}
	resp.Body = &Answer{ReadCloser: resp.Body, ctx: ctx, c: c, stop: stop, reusable: !resp.Close}
	return resp, nil
}

// exchange writes the request and reads the header of the answer.
func (c *conn) exchange(req *http.Request) (*http.Response, error) {
	failed, err := c.write(req)
	if err != nil {
		return nil, err
	}
	// Even if sending has failed, there may be an answer.
	for range maxInterim {
		c.limit.left = MaxAnswerHeader
		resp, err := readResponse(c.r, req)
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
	return nil, fmt.Errorf("more than %d interim answers", maxInterim)
}

// write writes the request in one piece. After failed, which is the error of sending, there may
// still be an answer; after err there is none.
func (c *conn) write(req *http.Request) (failed, err error) {
	out := &c.out
	if size := requestHead + int(min(max(req.ContentLength, 0), maxInitialBuffer)); size > maxKeptRequest {
		out = GetBuffer()
		defer PutBuffer(out)
		out.Grow(size) // instead of doubling again and again
	}
	defer out.Reset()
	if err := writeRequest(out, req); err != nil {
		return nil, err
	}
	_, failed = c.conn.Write(out.Bytes())
	if errors.Is(failed, net.ErrClosed) {
		return nil, failed
	}
	return failed, nil
}

// Answer is the body of an answer. If it was read to its end when it is closed, the connection can
// be used for another request.
type Answer struct {
	io.ReadCloser
	ctx      context.Context
	c        *conn
	stop     func() bool
	reusable bool // if it is read to its end
	complete bool
}

func (a *Answer) Read(p []byte) (int, error) {
	n, err := a.ReadCloser.Read(p)
	switch {
	case err == io.EOF:
		a.complete = true
	case err != nil && a.ctx.Err() != nil:
		err = context.Cause(a.ctx)
	}
	return n, err
}

// Buffer returns a buffer for reading an answer of this size, negative if that is not known. It may
// be used until the Answer is closed.
//
// The buffer belongs to the connection, not to a pool. Two garbage collections empty a pool, and
// lists cause dozens a second if the heap is small, because all their items are new memory. Buffers
// that the pool had lost, and that grew again by doubling, were a fifth of all bytes that lists
// allocated.
//
// A long answer gets a buffer of keptAnswer at once. Memory that it does not use is never touched,
// and costs nothing. It even helps that it counts as heap. The collector runs when the heap has
// doubled, which for a heap of 2 MiB is after sixty lists of a hundred items. With 4 MiB more it
// runs half as often, and it took a third of a client's processor time.
func (a *Answer) Buffer(size int64) *bytes.Buffer {
	if a.c.in == nil {
		a.c.in = GetBuffer()
	}
	if (size < 0 || size > longAnswer) && a.c.mayKeepLong() {
		a.c.in.Grow(keptAnswer)
	}
	return a.c.in
}

// mayKeepLong reports whether the connection may keep a buffer of keptAnswer.
func (c *conn) mayKeepLong() bool {
	if !c.keepsLong {
		if c.keepsLong = c.conns.longConns.Add(1) <= maxLongConns; !c.keepsLong {
			c.conns.longConns.Add(-1)
		}
	}
	return c.keepsLong
}

// releaseBuffer puts a buffer that is too large to keep into the pool.
func (c *conn) releaseBuffer() {
	if c.in == nil {
		return
	}
	most := 2 * longAnswer
	if c.keepsLong {
		most = 2 * keptAnswer // Grow may have rounded up
	}
	if c.in.Reset(); c.in.Cap() > most {
		PutBuffer(c.in)
		c.in = nil
	}
}

func (a *Answer) Close() error {
	if a.c == nil {
		return nil
	}
	a.c.releaseBuffer()
	// If stop returns false, the connection may already have a deadline in the past.
	if stopped := a.stop(); stopped && a.reusable && a.complete && a.c.r.Buffered() == 0 {
		a.c.put()
	} else {
		a.c.abort()
	}
	a.c = nil
	return nil
}

// take returns a connection to the host; nil if the maximum is in use.
func (cs *Conns) take(ctx context.Context, scheme, host string) (*conn, error) {
	address := scheme + "://" + host
	cs.mu.Lock()
	for kept := cs.idle[address]; len(kept) > 0; kept = cs.idle[address] {
		c := kept[len(kept)-1]
		kept[len(kept)-1] = nil
		cs.idle[address] = kept[:len(kept)-1]
		cs.mu.Unlock()
		if idle := time.Since(c.used); idle < checkAfter || (idle < idleTimeout && !stale(c.raw)) {
			return c, nil
		}
		c.close()
		cs.mu.Lock()
	}
	if cs.closed || cs.count[address] >= cs.maxPerNode {
		cs.mu.Unlock()
		return nil, nil
	}
	cs.count[address]++
	cs.mu.Unlock()
	c := &conn{conns: cs, address: address}
	if err := c.connect(ctx, scheme, host); err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// connect makes the connection.
func (c *conn) connect(ctx context.Context, scheme, host string) error {
	name, port, err := net.SplitHostPort(host)
	if err != nil {
		name, port = strings.Trim(host, "[]"), "80"
		if scheme == "https" {
			port = "443"
		}
	}
	if c.raw, err = c.conns.Dial(ctx, "tcp", net.JoinHostPort(name, port)); err != nil {
		return err
	}
	c.conn = c.raw
	if scheme == "https" {
		config := c.conns.tls
		if config.ServerName == "" {
			config = config.Clone()
			config.ServerName = name
		}
		t := tlsconn.Client(c.raw, config)
		ctx, cancel := context.WithTimeout(ctx, tlsTimeout)
		defer cancel()
		if err := t.HandshakeContext(ctx); err != nil {
			return err
		}
		c.conn = t
	}
	c.limit.conn = c.conn
	c.r = bufio.NewReaderSize(&c.limit, 16<<10)
	return nil
}

// put returns the connection for the next request.
func (c *conn) put() {
	c.used = time.Now()
	c.conns.mu.Lock()
	closed := c.conns.closed
	if !closed {
		c.conns.idle[c.address] = append(c.conns.idle[c.address], c)
		if c.conns.reaper == nil {
			c.conns.reaper = time.AfterFunc(idleTimeout, c.conns.reap)
		}
	}
	c.conns.mu.Unlock()
	if closed {
		c.close()
	}
}

// abort closes a connection that has failed. It closes the raw connection first. Otherwise TLS
// would try to send its last message, and wait up to five seconds if the other end does not read.
func (c *conn) abort() {
	c.raw.Close()
	c.close()
}

// close closes a connection that is in use, or was just taken.
func (c *conn) close() {
	if c.conn != nil {
		c.conn.Close()
	} else if c.raw != nil {
		c.raw.Close()
	}
	if c.keepsLong {
		c.conns.longConns.Add(-1)
	}
	c.conns.mu.Lock()
	defer c.conns.mu.Unlock()
	if c.conns.count[c.address]--; c.conns.count[c.address] == 0 {
		delete(c.conns.count, c.address)
		delete(c.conns.idle, c.address)
	}
}

// reap closes connections that were idle for too long, and runs again later if any are left.
func (cs *Conns) reap() {
	cs.closeOlder(idleTimeout)
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.reaper = nil
	for _, kept := range cs.idle {
		if len(kept) > 0 && !cs.closed {
			cs.reaper = time.AfterFunc(idleTimeout/2, cs.reap)
			return
		}
	}
}

// CloseIdle closes all idle connections.
func (cs *Conns) CloseIdle() { cs.closeOlder(0) }

// closeOlder closes connections that have been idle for at least age.
func (cs *Conns) closeOlder(age time.Duration) {
	var old []*conn
	cs.mu.Lock()
	for address, kept := range cs.idle {
		n := 0 // the ones used longest ago come first
		for n < len(kept) && time.Since(kept[n].used) >= age {
			n++
		}
		old = append(old, kept[:n]...)
		cs.idle[address] = slices.Delete(kept, 0, n)
	}
	cs.mu.Unlock()
	for _, c := range old {
		c.close()
	}
}

// Close closes all idle connections. Those in use are closed when they are returned.
func (cs *Conns) Close() {
	cs.mu.Lock()
	cs.closed = true
	if cs.reaper != nil {
		cs.reaper.Stop()
	}
	cs.mu.Unlock()
	cs.CloseIdle()
}
