package httpapi

import (
	"fmt"

	"trivet/internal/trivetpb"
)

// While a member hangs, the kernel keeps receiving requests for it. Their clients time out, retry elsewhere and
// move on. If the member applied such a write on resuming, it could undo a later one. So a request that may
// write is rejected if it waited unread for longer than its timeout. It is also rejected after a shorter wait,
// of more than listen.StaleAfter, if its client has left: most clients do not send their own deadline.
//
// The kernel reports when a connection last received data, so a request has waited at least that long. Later
// bytes, such as a TLS close alert, hide a part of the wait: this check only narrows the window, and only a
// write with an identity is fully protected.

// rejectLate returns a problem if the request has waited too long. It is called after the head was
// read and again after the body, which may arrive later.
func (c *call) rejectLate() *trivetpb.Problem {
	if c.conn == nil {
		return nil
	}
	waited := c.conn.WaitedUnread()
	var detail string
	switch {
	case waited > c.query.Timeout:
		detail = fmt.Sprintf("the request waited %v before the member read it, which exceeds its timeout of %v", waited, c.query.Timeout)
	case c.conn.Abandoned():
		detail = "the client closed the connection before the member read the request"
	default:
		return nil
	}
	c.abandonBody() // also discards the requests that are pipelined behind this one
	c.srv.metrics.http.late.Inc()
	return &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Detail: detail + "; it was not applied"}
}
