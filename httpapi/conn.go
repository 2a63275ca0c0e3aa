package httpapi

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"trivet/internal/tlsconn"
	"trivet/trivetpb"
)

// listener limits the number of connections. Up to Config.MaxConns, connections are served. An
// eighth more serve names with few connections (connshare.go), and reject any other request
// with "overloaded": the request must be read
// first, because closing a connection with unread bytes resets it, and the client would lose the
// response. Further connections wait in the kernel's queue.
//
// net/http uses it as its listener for the connections that net/http serves. Those over TCP are
// served by fastconn.go first.
type listener struct {
	net.Listener
	srv       *Server
	sockets   sockets // nil if there is no lobby
	cpu       cpuProbe
	accepted  chan accepted
	closed    chan struct{}
	closeOnce sync.Once
}

type accepted struct {
	conn *conn
	err  error
}

func newListener(l net.Listener, s *Server) *listener {
	return &listener{Listener: l, srv: s, sockets: socketsOf(l), accepted: make(chan accepted), closed: make(chan struct{})}
}

// run accepts connections until the listener is closed. It waits for a free slot before each one.
func (l *listener) run() {
	var queue backlog
	var abandoned abandonments
	for {
		if l.sockets != nil && abandoned.burst(time.Now(), l.srv.overload.abandoned.Load()) && l.cpu.short(time.Now()) {
			(&lobby{l: l, sockets: l.sockets, bySource: map[netip.Addr]int{}}).run()
			abandoned = abandonments{time.Now(), l.srv.overload.abandoned.Load()}
		}
		select {
		case l.srv.connSlots <- struct{}{}:
		case <-l.closed:
			return
		}
		nc, err := l.Listener.Accept()
		if err != nil {
			<-l.srv.connSlots
			// net/http decides whether the error is temporary, and how long to wait before the next
			// Accept.
			if !l.pass(accepted{err: err}) {
				return
			}
			continue
		}
		if queue.abandoned(queuedState(nc)) {
			l.srv.overload.abandoned.Add(1)
			_ = nc.Close()
			<-l.srv.connSlots
			continue
		}
		l.serve(nc)
	}
}

// serve starts to serve a connection that has a slot.
func (l *listener) serve(nc net.Conn) {
	surplus := l.srv.conns.Add(1) > int64(l.srv.cfg.MaxConns)
	if surplus {
		l.srv.connLimit.exceeded.Store(true)
	}
	c := &conn{Conn: nc, srv: l.srv, overLimit: surplus, accepted: time.Now()}
	l.srv.addAnonymous(&c.share, nc, l.closed)
	if l.srv.cfg.TLS != nil {
		c.Conn = tlsconn.Server(nc, l.srv.cfg.TLS) // the first Read makes the handshake
	}
	if _, ok := nc.(*net.TCPConn); ok {
		l.srv.fast.start(newFastConn(l, c, c.Conn.(halfCloser)))
	} else {
		l.pass(accepted{conn: c})
	}
}

// pass hands an accepted connection, or an error, to net/http. It closes the connection if the
// listener is closed.
func (l *listener) pass(a accepted) bool {
	select {
	case l.accepted <- a:
		return true
	case <-l.closed:
		if a.conn != nil {
			a.conn.Close()
		}
		return false
	}
}

// Accept waits for a connection that net/http must serve.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case a := <-l.accepted:
		if a.err != nil {
			return nil, a.err
		}
		return a.conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close stops accepting, even if run is waiting for a slot.
func (l *listener) Close() error {
	l.closeOnce.Do(func() { close(l.closed) })
	return l.Listener.Close()
}

// conn is one connection of a listener. net/http responds to requests that it cannot parse by itself,
// as plain text; conn replaces those responses with problem documents.
type conn struct {
	net.Conn
	srv      *Server
	accepted time.Time
	// unread is the earliest time, relative to accepted, since which a request can have waited unread;
	// 0 if it is unknown. It spares a busy connection the system call of rejectLate.
	unread atomic.Int64
	// overLimit is set if the connection was accepted beyond Config.MaxConns.
	overLimit bool
	share     connShare
	// missingTLS is set for cleartext HTTP/2 on a TLS port. Every request on it is rejected.
	missingTLS bool
	// leftover holds bytes that were read before net/http got the connection, and that it has yet
	// to read. It belongs to the goroutine that reads.
	leftover []byte
	// framing parses what net/http reads.
	framing framing
	// responding is set from the start of a handler until its response is written, so that Write can
	// tell the handler's bytes from net/http's own responses. Only the goroutine that serves the
	// connection uses it. Over HTTP/2 it is never set.
	responding bool
	// http2 is set from the first HTTP/2 request on. Everything that is written then is a frame,
	// and a single write can begin in the middle of a value, so it may look like one of net/http's
	// own responses and must not be replaced.
	http2 atomic.Bool
	// corked collects what is written between cork and uncork; it is nil otherwise. longWrite is a
	// long write that is not copied: it belongs after the first longWriteAt bytes of corked. All
	// three belong to the goroutine that serves the connection.
	corked      *buffer
	longWrite   []byte
	longWriteAt int
	// identified is the last valid token that was shown.
	identified atomic.Pointer[identified]

	closeOnce sync.Once
}

// Read returns the leftover bytes first, then what arrives, without the blank lines that net/http
// would refuse although it must ignore them.
func (c *conn) Read(p []byte) (int, error) {
	for {
		n, err := c.readNext(p)
		if n = len(c.framing.follow(p[:n])); n > 0 || err != nil || len(p) == 0 {
			return n, err
		}
	}
}

func (c *conn) readNext(p []byte) (int, error) {
	if len(c.leftover) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.leftover)
	if c.leftover = c.leftover[n:]; len(c.leftover) == 0 {
		c.leftover = nil
	}
	return n, nil
}

// Close closes the connection and frees its slot. In the middle of a body it lingers first. Only the
// goroutine that serves the connection comes here then, unless the server stops.
func (c *conn) Close() error {
	if nc, ok := c.Conn.(halfCloser); ok && c.framing.inBody.Swap(false) && c.srv.life.Err() == nil {
		c.srv.linger(nc, make([]byte, 32<<10), lingerBodyBytes)
	}
	c.closeOnce.Do(func() {
		c.srv.releaseConn(&c.share)
		c.srv.conns.Add(-1)
		<-c.srv.connSlots
	})
	return c.Conn.Close()
}

// CloseWrite closes the sending half. net/http uses it so that a client that is still sending can
// read the response before the connection is reset.
func (c *conn) CloseWrite() error {
	if cw, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return cw.CloseWrite()
	}
	return c.Close()
}

// Write writes p if it comes from a handler. Otherwise p is net/http's own response to a request that
// it could not parse, in one write and as plain text, and Write sends a problem document instead.
func (c *conn) Write(p []byte) (int, error) {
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

// direct returns the connection for writes that do not block, nil if there is another layer between
// it and the network, such as TLS.
func (c *conn) direct() syscall.RawConn {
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

// cork collects what is written from now on. Without it, net/http sends a body or chunk of more
// than 4 KiB in two or three writes (the headers or the chunk's size with as much as fits, the
// rest, the end of the chunk), each of which costs a system call and wakes the reader.
//
// The handler must not change what it wrote before uncork, because a long write is not copied. So
// handlers may only use Write: io.Copy reuses its buffer.
func (c *conn) cork() { c.corked = takeBuffer() }

// corkBytes is the smallest write that is not copied. The writes from net/http's own buffers, which
// it reuses, are shorter.
const corkBytes = 16 << 10

// writeCorked collects p. If there is a long write already and p is long too, it first sends what
// was collected.
func (c *conn) writeCorked(p []byte) (int, error) {
	if len(p) < corkBytes {
		c.corked.b = append(c.corked.b, p...)
		return len(p), nil
	}
	if c.longWrite != nil {
		if err := c.writeHeld(); err != nil {
			return 0, err
		}
	}
	c.longWrite, c.longWriteAt = p, len(c.corked.b)
	return len(p), nil
}

// writeHeld sends what was collected.
func (c *conn) writeHeld() error {
	head, long, tail := c.corked.b[:c.longWriteAt], c.longWrite, c.corked.b[c.longWriteAt:]
	c.corked.b, c.longWrite, c.longWriteAt = c.corked.b[:0], nil, 0
	return writeParts(c.Conn, head, long, tail)
}

// writeParts writes all parts, in one system call if the kernel takes that much.
func writeParts(c net.Conn, parts ...[]byte) error {
	if secured, ok := c.(*tlsconn.Conn); ok {
		_, err := secured.WriteParts(parts...)
		return err
	}
	all := net.Buffers(slices.DeleteFunc(parts, func(p []byte) bool { return len(p) == 0 }))
	_, err := all.WriteTo(c)
	return err
}

// uncork sends what was collected since cork.
func (c *conn) uncork() error {
	err := c.writeHeld()
	c.corked.release()
	c.corked = nil
	return err
}

// parseErrorResponse parses a response that net/http wrote by itself: a status line, headers and a
// text, which may begin with the status again.
func parseErrorResponse(p []byte) (status int, text string, ok bool) {
	rest, ok := bytes.CutPrefix(p, []byte("HTTP/1.1 "))
	if !ok || len(rest) < 3 {
		return 0, "", false
	}
	status, err := strconv.Atoi(string(rest[:3]))
	if err != nil || status < 400 {
		return 0, "", false
	}
	_, body, _ := bytes.Cut(rest, []byte("\r\n\r\n"))
	text = strings.TrimPrefix(string(body), strconv.Itoa(status)+" ")
	text = strings.TrimPrefix(text, http.StatusText(status))
	return status, strings.TrimSpace(strings.TrimPrefix(text, ":")), true
}

// unparsedResponse returns the whole response to a request that could not be parsed. The connection
// is closed after it.
func (s *Server) unparsedResponse(status int, text string) []byte {
	status, headers, body := s.unparsedAnswer(status, text)
	var b bytes.Buffer
	b.WriteString("HTTP/1.1 " + strconv.Itoa(status) + " " + http.StatusText(status) + "\r\n")
	for _, h := range headers {
		b.WriteString(h[0] + ": " + h[1] + "\r\n")
	}
	b.WriteString("Connection: close\r\n\r\n")
	b.Write(body)
	return b.Bytes()
}

// unparsedAnswer counts such a request, and returns the status, the names and values of the headers, and the body of its response.
func (s *Server) unparsedAnswer(status int, text string) (int, [][2]string, []byte) {
	p := &trivetpb.Problem{Code: trivetpb.Code_BAD_REQUEST, Detail: text}
	if status == http.StatusRequestHeaderFieldsTooLarge {
		p = s.headersTooLarge()
	}
	switch status {
	case http.StatusExpectationFailed:
		p.Detail = "Expect supports only 100-continue"
	case http.StatusUpgradeRequired:
		p.Code = trivetpb.Code_HTTPS_REQUIRED
	case http.StatusNotImplemented: // a Transfer-Encoding other than chunked
	case http.StatusHTTPVersionNotSupported:
	default:
		status = p.Code.Info().Status
	}
	if p.Detail == "" {
		p.Detail = "malformed HTTP/1.1 request; if its path has a % or a space, write %25 or %20 for it"
	}
	body := append(appendProblemAs(nil, p, status), '\n')
	s.metrics.http.unparsed(status)
	return status, [][2]string{
		{"Trivet-Revision", strconv.FormatUint(s.node.Store().Revision(), 10)},
		{"Trivet-Node", s.node.ID()},
		{"Trivet-Cluster", s.node.ClusterID()},
		{"Cache-Control", noStore},
		{"Content-Type", problemType},
		{"Content-Length", strconv.Itoa(len(body))},
	}, body
}

func (s *Server) headersTooLarge() *trivetpb.Problem {
	return &trivetpb.Problem{
		Code:   trivetpb.Code_HEADERS_TOO_LARGE,
		Detail: "the request line and headers are too long",
		Limit:  uint64(s.cfg.MaxHeaderBytes),
	}
}

type connKey struct{}

// withConn stores the connection in the context of its requests.
func withConn(ctx context.Context, nc net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, nc)
}

// connOf returns the connection of a request that net/http serves, nil if it did not come over one.
func connOf(r *http.Request) *conn {
	c, _ := r.Context().Value(connKey{}).(*conn)
	return c
}

// ownConn returns the connection if this call is the only one that uses it. It returns nil over
// HTTP/2, where requests share a connection, and for connections that fastconn.go serves, where
// the connection is the ResponseWriter.
func (c *call) ownConn() *conn {
	if _, fast := c.w.(*fastConn); fast || c.r.ProtoMajor > 1 {
		return nil
	}
	return c.conn
}

// startResponse tells the connection of a request that a handler is now writing the response.
func (c *conn) startResponse(r *http.Request) {
	switch {
	case c == nil:
	case r.ProtoMajor > 1:
		c.http2.Store(true)
	default:
		c.responding = true
	}
}

// connState is called by net/http. A connection that becomes idle has sent its response.
func connState(nc net.Conn, state http.ConnState) {
	// responding is never set over HTTP/2, and writing it there would be a data race.
	if c, ok := nc.(*conn); ok && state == http.StateIdle && c.responding {
		c.responding = false
	}
}
