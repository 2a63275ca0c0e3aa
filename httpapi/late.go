package httpapi

import (
	"fmt"
	"time"

	"trivet/internal/tlsconn"
	"trivet/trivetpb"
)

// While a member hangs, the kernel keeps receiving requests for it. Their clients time out, retry
// elsewhere and move on. If the member applied such a write on resuming, it could undo a later one.
// So a request that may write is rejected if it waited unread for longer than its timeout.
//
// The kernel reports when a connection last received data, so a request has waited at least that
// long. Later bytes, such as a TLS close alert, hide a part of the wait: this narrows the window,
// and only an identity closes it.

// rejectLate returns a problem if the request has waited too long. It is called after the head was
// read and again after the body, which may arrive later.
func (c *call) rejectLate() *trivetpb.Problem {
	if c.conn == nil {
		return nil
	}
	// A very short timeout must not turn the kernel's coarse clock or a busy CPU into rejections.
	limit := max(c.query.timeout, staleAfter)
	now := time.Since(c.conn.accepted)
	if since := time.Duration(c.conn.unread.Load()); since != 0 && now-since <= limit {
		return nil
	}
	socket := c.conn.Conn
	if secured, ok := socket.(*tlsconn.Conn); ok {
		socket = secured.Below()
	}
	waited, _ := queuedState(socket)
	if waited <= limit {
		c.conn.unread.Store(int64(now - waited))
		return nil
	}
	c.abandonBody() // also discards the requests that are pipelined behind this one
	c.srv.metrics.http.late.Inc()
	return &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Detail: fmt.Sprintf(
		"the request waited %v before the member read it, which exceeds its timeout of %v; it was not applied", waited, c.query.timeout)}
}

// endTurn records that a request has ended. A pipelined request has waited for its predecessor by
// the client's choice, which does not count. HTTP/2 requests do not take turns.
func (c *call) endTurn() {
	if c.conn != nil && c.r.ProtoMajor == 1 {
		c.conn.unread.Store(int64(c.start.Sub(c.conn.accepted) + c.took))
	}
}
