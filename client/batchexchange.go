package client

import (
	"context"
	"net/http/httptrace"
	"time"

	"trivet/client/internal/h1"
	"trivet/internal/tlsconn"
)

// exchange is Client.exchange for a batch. It prefers the fast path (h1.Conns), because for a short request
// net/http and its contexts cost more than the system calls.
func (b *batch) exchange(n *node, r *request, limit time.Duration) *Error {
	c := b.batcher.c
	if c.batchConns != nil && r.repeatable() {
		x := new(h1.Exchange)
		b.ctx.interrupts(x)
		if e, done := c.exchangeDirectly(x, n, r, limit, time.Until(b.ctx.deadline)); done {
			return e
		}
	}
	return c.exchange(&b.ctx, n, r, limit)
}

// directQueryDivisor limits index queries to MaxConnsPerNode/8, a quarter of the fast path's connections. Slow
// queries thus cannot take the connections that batches need.
const directQueryDivisor = 8

// exchangeQuery is exchangeDirectly for an index query. It also declines the request, returning done as false,
// if there is no fast path, too many queries are using it, or ctx has a ClientTrace, which only net/http
// supports.
func (c *Client) exchangeQuery(ctx context.Context, n *node, r *request, limit time.Duration) (_ *Error, done bool) {
	if c.batchConns == nil || httptrace.ContextClientTrace(ctx) != nil {
		return nil, false
	}
	if c.directQueries.Add(1) > int64(c.cfg.MaxConnsPerNode/directQueryDivisor) {
		c.directQueries.Add(-1)
		return nil, false
	}
	defer c.directQueries.Add(-1)
	x := new(h1.Exchange)
	defer context.AfterFunc(ctx, func() { x.Interrupt(context.Cause(ctx)) })()
	e, done := c.exchangeDirectly(x, n, r, limit, timeLeft(ctx))
	if e != nil && ctx.Err() != nil {
		c.reconnect(n)
	}
	return e, done
}

// reconnect dials in the background, to replace a connection that was closed when a query's context ended.
// Otherwise queries whose deadlines leave no time to connect would fail forever. The dial counts in
// directQueries.
func (c *Client) reconnect(n *node) {
	c.directQueries.Add(1)
	if c.background(func() {
		defer c.directQueries.Add(-1)
		c.batchConns.Add(n.Base)
	}) != nil {
		c.directQueries.Add(-1)
	}
}

// exchangeDirectly is like Client.exchange, but uses the fast path (Client.batchConns). If the fast path cannot
// take the request, nothing is sent and done is false. The caller must interrupt x when its context ends, at
// the latest after the duration left.
func (c *Client) exchangeDirectly(x *h1.Exchange, n *node, r *request, limit, left time.Duration) (_ *Error, done bool) {
	if wait := limit + r.grace; wait < left {
		x.Watchdog = h1.NewWatchdog(wait, func() { x.Interrupt(errSlow) })
		defer x.Watchdog.Stop()
	}
	resp, err := x.Do(c.batchConns, &h1.Post{
		Base: n.Base, Path: r.path, Query: r.queryWithin(limit, make(queryOf, 0, 4)),
		Header: c.headerFor(n, r, make([]h1.Field, 0, 4)), Body: r.body, OnConn: r.onConn,
	})
	r.exchangeState = exchangeState{link: x.Link}
	switch err {
	case nil:
		defer resp.Body.Close()
		c.noteResponder(n, r, resp)
		return c.receive(r, n, resp), true
	case h1.ErrUseTransport:
		return nil, false
	case h1.ErrRefused:
		err = errWithdrawn
	}
	// A member that rejects the client's certificate never completes the handshake, so it reads no request.
	return r.noResponse(n, !x.Sent() || tlsconn.AsksForCertificate(err), err), true
}
