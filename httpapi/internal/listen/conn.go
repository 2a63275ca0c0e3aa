package listen

import (
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Conn is one connection of a listener. net/http responds to requests that it cannot parse by itself,
// as plain text; Conn replaces those responses with Config.ErrorResponse.
type Conn struct {
	net.Conn
	srv      *Server
	accepted time.Time
	// unread is the earliest time, relative to accepted, from which the next request counts as waiting unread;
	// 0 if unknown. It lets WaitedUnread skip its system call on a busy connection.
	unread atomic.Int64
	// stale is set from when WaitedUnread finds a wait until the request ends. The rest of a large body, and the
	// close behind it, arrive only once the member reads again, and then show no wait.
	stale atomic.Bool
	// overLimit is set if the connection was accepted beyond Config.MaxConns.
	overLimit bool
	share     connShare
	// missingTLS is set for cleartext HTTP/2 on a TLS port. Every request on it is rejected.
	missingTLS bool
	// leftover holds bytes that were read before net/http got the connection, and that it has yet to read. The
	// reading goroutine owns it.
	leftover []byte
	// framing parses what net/http reads.
	framing framing
	back    fastReturn
	// responding is set from the start of a handler until its response is written, so that Write can
	// tell the handler's bytes from net/http's own responses. Only the goroutine that serves the
	// connection uses it. Over HTTP/2 it is never set.
	responding bool
	// sentAhead is set from when Abandoned sends the start of a response until the rest follows. Like
	// responding, it belongs to the goroutine that serves the connection, and is never set over HTTP/2.
	sentAhead bool
	// disconnect is the fast path's check for a disconnect; nil once net/http has the connection. It belongs to the
	// goroutine that serves the connection.
	disconnect *disconnectWatch
	// http2 is set from the first HTTP/2 request on. Everything that is written then is a frame,
	// and a single write can begin in the middle of a value, so it may look like one of net/http's
	// own responses and must not be replaced.
	http2 atomic.Bool
	// corked collects what is written between Cork and Uncork; it is nil otherwise. longWrite is a
	// long write that is not copied: it belongs after the first longWriteAt bytes of corked. All
	// three belong to the goroutine that serves the connection.
	corked      *buffer
	longWrite   []byte
	longWriteAt int
	// Credentials is the handler's cache of the last valid token. This package does not use it.
	Credentials atomic.Value

	closeOnce sync.Once
}

// Age returns the time since the connection was accepted.
func (c *Conn) Age() time.Duration { return time.Since(c.accepted) }

// MissingTLS reports cleartext HTTP/2 on a TLS port. The handler must reject every request.
func (c *Conn) MissingTLS() bool { return c.missingTLS }

// Chunked reports whether the last request had a Transfer-Encoding, which net/http hides over HTTP/1.0.
func (c *Conn) Chunked() bool { return c.framing.chunked.Load() }

// Ambiguous reports whether a proxy may disagree about where a request ended. The handler must then
// respond with Connection: close.
func (c *Conn) Ambiguous() bool { return c.framing.ambiguous.Load() }

// Read returns the leftover bytes first, and then reads from the connection. It removes blank lines before a
// request, which a server should ignore but net/http would reject. It returns io.EOF if the connection moves
// back to the fast path.
func (c *Conn) Read(p []byte) (int, error) {
	for {
		mayReturn := c.mayReturn()
		n, err := c.readNext(p)
		if mayReturn && err == nil && c.beginReturn(p[:n]) {
			return 0, io.EOF
		}
		if n = len(c.framing.follow(p[:n])); n > 0 || err != nil || len(p) == 0 {
			return n, err
		}
	}
}

func (c *Conn) readNext(p []byte) (int, error) {
	if len(c.leftover) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.leftover)
	if c.leftover = c.leftover[n:]; len(c.leftover) == 0 {
		c.leftover = nil
	}
	return n, nil
}

// Close closes the connection and frees its slot. In the middle of a request body it first lingers (linger.go),
// unless the server is stopping. It does nothing while the connection moves back to the fast path.
func (c *Conn) Close() error {
	if c.back.next.Load() != nil {
		return nil
	}
	if nc, ok := c.Conn.(halfCloser); ok && c.framing.inBody.Swap(false) && !c.srv.stopping() {
		c.srv.linger(nc, make([]byte, 32<<10), LingerBodyBytes)
	}
	c.closeOnce.Do(func() {
		c.srv.releaseConn(&c.share)
		c.srv.conns.Add(-1)
		<-c.srv.connSlots
	})
	return c.Conn.Close()
}

// Evict closes the connection of a slow reader without blocking. It implements store.Reader.
func (c *Conn) Evict() {
	go func() { // closing a TLS connection may block
		c.srv.cfg.Logger.Warn("closing the connection of a slow reader, which keeps too many overwritten values in memory", "remote", c.RemoteAddr().String())
		_ = c.Conn.Close()
	}()
}

// CloseWrite closes the sending half. net/http uses it so that a client that is still sending can
// read the response before the connection is reset.
func (c *Conn) CloseWrite() error {
	if cw, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return cw.CloseWrite()
	}
	return c.Close()
}

// Write writes p to the connection. The exception is net/http's own error response to a request that it could
// not parse, which arrives in one write, outside any handler: Write sends Config.ErrorResponse in its place.
func (c *Conn) Write(p []byte) (int, error) {
	if c.sentAhead && len(p) > 0 {
		sent := c.takeSentAhead()
		n, err := c.Write(p[sent:])
		return sent + n, err
	}
	if c.corked != nil {
		return c.writeCorked(p)
	}
	if c.responding || c.http2.Load() {
		return c.Conn.Write(p)
	}
	status, text, ok := parseErrorResponse(p)
	if !ok {
		return c.Conn.Write(p)
	}
	if _, err := c.Conn.Write(c.srv.unparsedResponse(status, text)); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Direct returns the connection for writes that do not block, nil if there is another layer between
// it and the network, such as TLS.
func (c *Conn) Direct() syscall.RawConn {
	sc, ok := c.Conn.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return nil
	}
	return raw
}

type connKey struct{}

// BeginResponse returns the connection of a request from net/http, nil if it did not come over one.
// Config.Handler must call it before it writes.
func BeginResponse(r *http.Request) *Conn {
	c, _ := r.Context().Value(connKey{}).(*Conn)
	switch {
	case c == nil:
	case r.ProtoMajor > 1:
		c.http2.Store(true)
	default:
		c.responding = true
	}
	return c
}

// EndRequest records that a request has ended. short says whether it is a short request, as defined by
// Config.IsShort.
func (c *Conn) EndRequest(r *http.Request, start time.Time, took time.Duration, short bool) {
	// The next request's wait counts only from now, because a client that pipelines it has chosen to let it
	// wait for this one. HTTP/2 requests do not wait for each other.
	if r.ProtoMajor == 1 {
		c.unread.Store(int64(start.Sub(c.accepted) + took))
	}
	c.stale.Store(false)
	if short {
		c.srv.overload.count(r, took)
	}
}

// WaitedUnread returns for at least how long the kernel held the current request, or 0 unless that exceeds
// StaleAfter. A shorter wait may be due to the kernel's coarse clock or a busy CPU. Only Linux can tell.
func (c *Conn) WaitedUnread() time.Duration {
	now, since := c.Age(), time.Duration(c.unread.Load())
	if since != 0 && now-since <= StaleAfter {
		return 0
	}
	waited, _ := queuedState(c.socket())
	if since != 0 {
		waited = min(waited, now-since)
	}
	if waited > StaleAfter {
		c.stale.Store(true)
		return waited
	}
	c.unread.Store(int64(now - waited))
	return 0
}

// connState is called by net/http. A connection that becomes idle has sent its response.
func connState(nc net.Conn, state http.ConnState) {
	c, ok := nc.(*Conn)
	switch {
	case !ok:
	case state == http.StateClosed:
		c.finishReturn()
	case state == http.StateIdle && c.responding: // never over HTTP/2, where these writes would be data races
		c.responding = false
		c.framing.unanswered--
	}
}
