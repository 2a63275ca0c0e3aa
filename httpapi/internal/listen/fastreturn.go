package listen

import "sync/atomic"

// fastReturn moves a connection from net/http back to the fast path, so that one ineligible request does not slow
// down all later ones.
//
// net/http can give up a connection only inside a handler, when it has already parsed the request. So Conn.Read
// keeps an eligible request from it and reports EOF instead. net/http then calls Conn.Close, which does nothing, and
// reports StateClosed, at which the fast path takes over.
type fastReturn struct {
	// l is the connection's listener, or nil if the connection cannot use the fast path.
	l *listener
	// head is only used to recognize an eligible request. It belongs to the goroutine that reads.
	head *fastHead
	// next is the FastConn that holds that request, until net/http has released the connection.
	next atomic.Pointer[FastConn]
}

// mayReturn reports whether net/http has responded to everything that it has read, and so holds no bytes that
// would be lost.
func (c *Conn) mayReturn() bool {
	return c.back.l != nil && len(c.leftover) == 0 && c.framing.state == framingStart && c.framing.unanswered == 0
}

// beginReturn reports whether data begins with an eligible request. If so, it keeps data for the fast path.
func (c *Conn) beginReturn(data []byte) bool {
	if c.back.head == nil {
		c.back.head = new(fastHead)
	}
	if h := c.back.head; len(data) > fastBufferBytes || h.parse(data) == 0 || !c.srv.cfg.IsFast(h.target) {
		return false
	}
	s := newFastConn(c.back.l, c, c.Conn.(halfCloser))
	s.in = append(s.in, data...)
	s.state.Store(fastBusy)
	c.back.next.Store(s)
	return true
}

// finishReturn is called once net/http has released the connection.
func (c *Conn) finishReturn() {
	if s := c.back.next.Swap(nil); s != nil {
		c.srv.fast.start(s)
	}
}
