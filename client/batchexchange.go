package client

import (
	"time"

	"trivet/client/internal/h1"
	"trivet/internal/tlsconn"
)

// exchange is Client.exchange for a batch. It uses the client's own connections if it can: net/http and the
// contexts that it needs would cost more than the kernel's work on a short request.
func (b *batch) exchange(n *node, r *request, limit time.Duration) *Error {
	c := b.batcher.c
	if c.batchConns != nil && r.repeatable() {
		if e, done := b.exchangeDirectly(n, r, limit); done {
			return e
		}
	}
	return c.exchange(&b.ctx, n, r, limit)
}

// exchangeDirectly is exchange over Client.batchConns. If these cannot take the request, it does nothing, and done is false.
func (b *batch) exchangeDirectly(n *node, r *request, limit time.Duration) (_ *Error, done bool) {
	c, x := b.batcher.c, new(h1.Exchange)
	b.ctx.interrupts(x)
	if wait := limit + r.grace; wait < time.Until(b.ctx.deadline) {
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
	// A node that refuses the client's certificate has not finished the handshake, and reads no request.
	return r.noAnswer(n, !x.Sent() || tlsconn.AsksForCertificate(err), err), true
}
