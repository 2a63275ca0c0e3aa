package listen

import (
	"net"
	"time"

	"trivet/internal/tlsconn"
)

// A client that has left and one that has closed only its sending half have both sent a FIN. They differ only
// when data arrives: the first resets the connection, and the second acknowledges. So the first byte of the
// response, which is the same for every status and version, is sent ahead of the rest.
//
// A client that closes only its sending half is still served on a best-effort basis. The member may take the
// half-close for a disconnect, and respond with 504 and an unknown outcome.

// responseStart is the first byte of every HTTP/1 response.
const responseStart = "H"

// Abandoned reports whether the client has left a request for which WaitedUnread has found a wait. If the client
// has stopped sending, Abandoned blocks for a round trip, or for at most StaleAfter. A client that has not reset the
// connection by then counts as present. A handler may call Abandoned only before it writes. Only Linux can tell.
func (c *Conn) Abandoned() bool {
	if !c.stale.Load() {
		return false
	}
	if _, closed := queuedState(c.socket()); !closed {
		return false
	}
	if c.http2.Load() { // HTTP/2 clients end their streams instead of half-closing the connection
		return true
	}
	if c.sentAhead { // an earlier call has already waited
		return awaitReset(c.socket(), 0)
	}
	c.sentAhead = true
	if c.disconnect != nil {
		defer c.disconnect.pause()() // it would take the FIN for a disconnect, and cancel the request during the wait
	}
	_ = c.Conn.SetWriteDeadline(time.Now().Add(c.srv.cfg.ResponseTimeout)) // the previous response's may have passed
	if _, err := c.Conn.Write([]byte(responseStart)); err != nil {
		return true
	}
	return awaitReset(c.socket(), StaleAfter)
}

// takeSentAhead returns how many bytes to omit from the start of a response, because Abandoned has sent them.
// Later calls return 0.
func (c *Conn) takeSentAhead() int {
	if !c.sentAhead {
		return 0
	}
	c.sentAhead = false
	return len(responseStart)
}

// socket returns the connection below TLS.
func (c *Conn) socket() net.Conn {
	if secured, ok := c.Conn.(*tlsconn.Conn); ok {
		return secured.Below()
	}
	return c.Conn
}
