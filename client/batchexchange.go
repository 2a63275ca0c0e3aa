package client

import (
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

// exchangeDirectly is like Client.exchange, but uses the fast path (Client.batchConns). If the fast path cannot
// take the request, nothing is sent and done is false. The caller must interrupt x when its context ends, at
// the latest after the duration left.
func (c *Client) exchangeDirectly(x *h1.Exchange, n *node, r *request, limit, left time.Duration) (_ *Error, done bool) {
	if !c.admitted(n) || len(r.body) > maxBodyBytes {
		return nil, false
	}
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
