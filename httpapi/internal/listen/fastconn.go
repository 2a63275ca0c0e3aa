package listen

import (
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"trivet/internal/tlsconn"
)

// A fast path for common requests over TCP: those for keys, batches, txns, queues and indexes, whose heads
// (request line and headers) have the usual form (fasthead.go). With a request that is not eligible,
// the connection moves to net/http, together with the bytes that were read and not used, until the next eligible
// one (fastreturn.go). So net/http handles everything that needs interpretation, and watches, snapshots
// and HTTP/2.
//
// The reason is speed. A small read takes a few microseconds, and net/http adds several times that: a goroutine
// that checks whether the client disconnects, a deadline for each phase, a sorted map of header fields, a new
// Request. Here a connection reuses what it can, and checks for a disconnect only if a response takes long.
//
// Clients see no difference. httpapi's TestFastPathMatchesNetHTTP compares the responses, and FuzzFastPathHead
// how heads are parsed.

// FastHandler serves the requests of one FastConn, one at a time.
type FastHandler interface {
	// Route reports whether the handler serves a request target. If so, Serve is called next.
	// Otherwise the connection moves to net/http.
	Route(target string) bool
	// Serve writes the response to the FastConn, and returns the time at which it finished. Unless the
	// response is complete, the connection is closed. Serve must not panic, or retain or modify r.
	//
	// r.URL has no RawPath. Unless newHeaders is set, r has the Host and Header of the previous request.
	Serve(r *http.Request, newHeaders bool) (ended time.Time, complete bool)
}

// fastBufferBytes is the size of one read. It holds the largest head that the fast path accepts.
const fastBufferBytes = maxFastHead

// FastConn is a connection on the fast path. It is also the ResponseWriter of the current request. Its fields
// belong to the goroutine that runs serve, except that fastConns and the disconnect check also use state, conn,
// nc and cancel, and disconnect synchronizes itself.
type FastConn struct {
	conn    *Conn
	srv     *Server
	handler FastHandler
	l       *listener
	// nc is the TCP or TLS connection.
	nc halfCloser
	// in holds the bytes that were read: at most fastBufferBytes, and what disconnectWatch reads after
	// them. at is the index of the first unused byte.
	in []byte
	at int
	// state decides who may close the connection. Shutdown may close only an idle one.
	state atomic.Int32
	// readBy and writeBy are the current deadlines of the connection.
	readBy, writeBy time.Time

	head fastHead
	r    *http.Request
	body fastBody
	out  fastResponse
	// ctx is the context of the requests. It ends with the connection, or when the client
	// disconnects.
	ctx        context.Context
	cancel     context.CancelFunc
	disconnect disconnectWatch
}

// The states of a FastConn. Unlike an idle connection, a new one is not closed at once when the server stops,
// because its first request is probably on its way.
const (
	fastNew int32 = iota
	fastBusy
	fastIdle
	fastClosed
)

func newFastConn(l *listener, c *Conn, nc halfCloser) *FastConn {
	s := &FastConn{conn: c, srv: l.srv, l: l, nc: nc, in: make([]byte, 0, fastBufferBytes+disconnectReadBytes)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.r = (&http.Request{Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, RemoteAddr: nc.RemoteAddr().String()}).WithContext(s.ctx)
	s.body.s = s
	s.disconnect.s, c.disconnect = s, &s.disconnect
	s.handler = l.srv.cfg.NewFastHandler(s)
	return s
}

// Conn returns the connection.
func (s *FastConn) Conn() *Conn { return s.conn }

// halfCloser is a connection whose sending half can be closed alone.
type halfCloser interface {
	net.Conn
	CloseWrite() error
}

// serve serves the connection until it is closed or moves to net/http.
func (s *FastConn) serve() {
	defer s.cancel()
	for {
		for s.at < len(s.in) && (s.in[s.at] == '\r' || s.in[s.at] == '\n') {
			s.at++ // blank lines before a request are ignored, as in framing
		}
		if s.at == len(s.in) {
			if !s.await() {
				break
			}
			continue
		}
		n := 0
		if !s.srv.cfg.DisableFastPath { // the first read still happens here, to diagnose TLS mismatches
			n = s.head.parse(s.in[s.at:])
		}
		if tlsconn.Begins(s.in[s.at:]) {
			s.refuseTLS()
			break
		}
		if n == 0 || !s.handler.Route(s.head.target) {
			s.handOver()
			return
		}
		s.at += n
		if !s.respond() {
			break
		}
	}
	if s.conn.missingTLS {
		s.handOver()
		return
	}
	// The connection must be closed before it is removed from the list, because Shutdown returns
	// when the list is empty.
	s.conn.Close()
	s.srv.fast.end(s)
}

// await reads the start of the next request. It returns false if the connection should be closed.
func (s *FastConn) await() bool {
	s.in, s.at = s.in[:0], 0
	first := s.state.Load() == fastNew
	if first && s.abandonedEarly() {
		return false
	}
	if !first {
		s.state.Store(fastIdle)
		// shutdown closes idle connections. One that becomes idle after that must close itself.
		if s.srv.fast.closed.Load() {
			return false
		}
	}
	n, err := s.nc.Read(s.in[:fastBufferBytes])
	if s.state.Swap(fastBusy) == fastClosed || err != nil {
		if first && time.Since(s.conn.accepted) >= StaleAfter && !os.IsTimeout(err) {
			s.srv.overload.abandoned.Add(1) // the client has left, most likely during the TLS handshake
		}
		s.refusePlain(err)
		s.refuseCertificate(err)
		return false
	}
	s.in = s.in[:n]
	return true
}

// abandonedEarly reports whether the client of a TLS connection left while this goroutine waited for a CPU.
// The handshake would notice only after its expensive half.
func (s *FastConn) abandonedEarly() bool {
	secured, ok := s.nc.(*tlsconn.Conn)
	if !ok || time.Since(s.conn.accepted) < StaleAfter {
		return false
	}
	_, closed := queuedState(secured.Below())
	if closed {
		s.srv.overload.abandoned.Add(1)
	}
	return closed
}

// handOver moves the connection to net/http.
func (s *FastConn) handOver() {
	s.conn.leftover, s.conn.disconnect = s.in[s.at:], nil
	s.readUntil(time.Time{})
	if !s.writeBy.IsZero() {
		_ = s.nc.SetWriteDeadline(time.Time{})
	}
	s.srv.fast.end(s)
	if s.conn.missingTLS {
		s.conn.Conn = s.nc // not before fast.end, because closeAll may use the field until then
	} else if !s.srv.cfg.DisableFastPath {
		s.conn.back.l = s.l
	}
	s.l.pass(accepted{conn: s.conn})
}

// respond serves the request in head. It returns whether the connection continues.
func (s *FastConn) respond() (keepAlive bool) {
	h := &s.head
	s.r.Method, s.r.RequestURI, s.r.URL, s.r.Header, s.r.Host = h.method, h.target, &h.url, h.header, h.host
	s.r.ContentLength, s.r.Body = int64(h.length), http.NoBody
	if s.body.left = h.length; h.length > 0 {
		s.r.Body = &s.body
	}
	s.out.begin()
	defer s.out.end()
	s.disconnect.begin()
	now, complete := s.handler.Serve(s.r, h.parsed)
	s.disconnect.end()
	if !complete {
		return false // the connection is cut, so that an incomplete response does not look complete
	}
	if !s.out.finish(s) {
		return false
	}
	if s.out.close || s.body.left > 0 {
		s.linger()
		return false
	}
	if s.readBy.Sub(now) < s.srv.cfg.IdleTimeout {
		// Add 25%, so that the deadline need not be set for every request.
		s.readUntil(now.Add(s.srv.cfg.IdleTimeout * 5 / 4))
	}
	return true
}

// linger gives the client time to read the last response before the connection is closed.
func (s *FastConn) linger() { s.srv.linger(s.nc, s.in[:cap(s.in)], lingerBytes) }

// readUntil sets the read deadline.
func (s *FastConn) readUntil(t time.Time) {
	s.readBy = t
	_ = s.nc.SetReadDeadline(t)
}

// SetReadDeadline sets the deadline for the request's body. If the rest of the body is already in memory, it
// does nothing, except that a zero t clears a deadline set earlier for this body.
func (s *FastConn) SetReadDeadline(t time.Time) error {
	if !s.body.buffered() || (t.IsZero() && s.body.slow) {
		s.body.slow = true
		s.readUntil(t)
	}
	return nil
}

// SetWriteDeadline sets the deadline for the next part of the response.
func (s *FastConn) SetWriteDeadline(t time.Time) error {
	s.writeBy, s.out.deadlineSet = t, true
	return s.nc.SetWriteDeadline(t)
}

// fastBody is the body of the current request.
type fastBody struct {
	s *FastConn
	// left is the number of bytes that are not read yet.
	left int
	// slow is set once SetReadDeadline has set a deadline, because part of the body had not arrived yet.
	slow bool
}

// buffered reports whether the rest of the body is in memory already.
func (b *fastBody) buffered() bool { return b.left <= len(b.s.in)-b.s.at }

func (b *fastBody) Read(p []byte) (int, error) {
	if b.left == 0 {
		return 0, io.EOF
	}
	p = p[:min(len(p), b.left)]
	s := b.s
	if s.at < len(s.in) {
		n := copy(p, s.in[s.at:])
		s.at += n
		b.left -= n
		return n, nil
	}
	n, err := s.nc.Read(p)
	b.left -= n
	switch {
	case b.left == 0:
		s.disconnect.startTimer()
		err = nil
	case err == io.EOF:
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

func (b *fastBody) Close() error { return nil }

// discard reads what the handler left of the body, because the next request follows it. It returns
// false if the rest does not arrive.
func (b *fastBody) discard() bool {
	b.slow = false
	if b.buffered() {
		b.s.at += b.left
		b.left = 0
		return true
	}
	b.s.readUntil(time.Now().Add(b.s.srv.cfg.BodyTimeout))
	_, err := io.Copy(io.Discard, b)
	return err == nil
}
