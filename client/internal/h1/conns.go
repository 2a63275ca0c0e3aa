package h1

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"trivet/internal/tlsconn"
)

// Conns is a pool of HTTP/1.1 connections for batches. The sending goroutine has exclusive use of a connection,
// and does its own writing and reading. net/http's Transport uses two more goroutines per connection, and
// switching between them was half the client's cost of a single call.
//
// Conns replaces three functions of those goroutines:
//
//   - They read an early response, such as a rejection of an oversized request. Conns reads the response after
//     the write has completed or failed.
//   - They notice when the peer closes an idle connection. Conns checks before reuse (stale). If it misses a
//     closure, the request fails, which is safe because only repeatable requests use Conns.
//   - They cancel a request when its context ends. Exchange.Interrupt does so by setting a deadline in the
//     past.
type Conns struct {
	// Dial is the Transport's dial function.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	ctx  context.Context
	tls  *tls.Config
	// maxPerNode is the maximum number of connections to one address.
	maxPerNode int

	mu     sync.Mutex
	closed bool
	nodes  map[address]*nodeConns // only addresses that have a connection
	reaper *time.Timer            // runs reap; nil if none is scheduled or running

	longConns atomic.Int64 // number of connections that have keepsLong set
}

const (
	// Conns gets 1/batchShareDivisor of Config.PerNode.
	batchShareDivisor = 2
	// idleTimeout is equal to the Transport's IdleConnTimeout.
	idleTimeout = 90 * time.Second
	// checkAfter is the idle time after which a connection is checked before reuse, at the cost of a system
	// call. A member that closes a connection sooner is probably stopping, so the request would fail anyway.
	checkAfter = time.Second
)

// NewConns returns a pool that dials like t and shares Config.PerNode with it. When ctx ends, all exchanges are
// interrupted with its cause.
func NewConns(ctx context.Context, cfg Config, t *http.Transport) *Conns {
	cs := &Conns{Dial: t.DialContext, ctx: ctx, maxPerNode: cfg.PerNode / batchShareDivisor, nodes: map[address]*nodeConns{}}
	// The Transport gets the rest of the connection limit.
	t.MaxConnsPerHost -= cs.maxPerNode
	cs.tls = cfg.clientTLS()
	cs.tls.NextProtos = []string{"http/1.1"}
	return cs
}

// address identifies a member's endpoint.
type address struct{ scheme, host string }

// nodeConns holds the connections to one address. It is guarded by Conns.mu.
type nodeConns struct {
	address
	idle  []*conn // most recently used last
	count int     // number of connections, idle or in use
}

type conn struct {
	conns *Conns
	node  *nodeConns
	link  Link
	// conn is used for I/O. raw is the underlying connection, which is the same value without TLS.
	conn, raw net.Conn
	// unwatch unregisters the connection from Conns.ctx.
	unwatch   func() bool
	r         *bufio.Reader
	limit     limitedReader
	heads     headReader
	out       bytes.Buffer
	in        *bytes.Buffer // the response buffer; nil until buffer allocates it, and after it is returned to the pool
	keepsLong bool          // it may keep a buffer of keptBufferSize until it is closed
	used      time.Time
}

// take returns an idle connection to the member, or else a new one that is not yet connected. It returns nil at
// the connection limit, or if the pool is closed.
func (cs *Conns) take(node *url.URL) *conn {
	for {
		c := cs.takeAny(address{node.Scheme, node.Host})
		if c == nil || c.conn == nil {
			return c
		}
		if !c.link.usable() {
			c.abort()
			continue
		}
		if idle := time.Since(c.used); idle < checkAfter || (idle < idleTimeout && !stale(c.raw)) {
			return c
		}
		c.close()
	}
}

// takeAny is take without checking that an idle connection is still usable.
func (cs *Conns) takeAny(to address) *conn {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if n := cs.nodes[to]; n != nil && len(n.idle) > 0 {
		last := len(n.idle) - 1
		c := n.idle[last]
		n.idle[last], n.idle = nil, n.idle[:last]
		return c
	}
	return cs.reserve(to)
}

// reserve returns a connection that is not connected yet, or nil if the limit is reached or the pool is closed.
// The caller must hold cs.mu.
func (cs *Conns) reserve(to address) *conn {
	n := cs.nodes[to]
	if n == nil {
		n = &nodeConns{address: to}
	}
	if cs.closed || n.count >= cs.maxPerNode {
		return nil
	}
	n.count++
	cs.nodes[to] = n
	return &conn{conns: cs, node: n}
}

// connect dials the member and performs the TLS handshake, if any.
func (c *conn) connect(ctx context.Context) error {
	scheme, host := c.node.scheme, c.node.host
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
	c.unwatch = context.AfterFunc(c.conns.ctx, c.interrupt)
	c.limit.conn = c.conn
	c.r = bufio.NewReaderSize(&c.limit, 16<<10)
	return nil
}

// put returns the connection to the idle pool.
func (c *conn) put() {
	c.used = time.Now()
	c.conns.mu.Lock()
	closed := c.conns.closed
	if !closed {
		c.node.idle = append(c.node.idle, c)
		if c.conns.reaper == nil {
			c.conns.reaper = time.AfterFunc(idleTimeout, c.conns.reap)
		}
	}
	c.conns.mu.Unlock()
	if closed {
		c.close()
	}
}

// abort closes a failed connection. It closes the raw connection first, because TLS would otherwise block for
// up to five seconds sending close_notify to a peer that is not reading.
func (c *conn) abort() {
	c.raw.Close()
	c.close()
}

// close closes a connection that is not in the idle pool.
func (c *conn) close() {
	if c.unwatch != nil {
		c.unwatch()
	}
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
	if c.node.count--; c.node.count == 0 {
		delete(c.conns.nodes, c.node.address)
	}
}

// reap closes connections that were idle for too long, and runs again later if any are left.
func (cs *Conns) reap() {
	cs.closeOlder(idleTimeout)
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.reaper = nil
	for _, node := range cs.nodes {
		if len(node.idle) > 0 && !cs.closed {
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
	for _, node := range cs.nodes {
		kept, n := node.idle, 0 // least recently used first
		for n < len(kept) && time.Since(kept[n].used) >= age {
			n++
		}
		old = append(old, kept[:n]...)
		node.idle = slices.Delete(kept, 0, n)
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
