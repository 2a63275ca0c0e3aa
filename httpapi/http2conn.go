package httpapi

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"trivet/internal/h2"
	"trivet/trivetpb"
)

// HTTP/2 without net/http, for connections over TCP whose first bytes are its preface. Under TLS most clients choose it unasked, so a
// closed cluster would otherwise lose the fast path of simpleconn.go. As there, handlers run through the same call, and
// TestHTTP2AsNetHTTP compares the answers. Other connections of HTTP/2 are net/http's.

// http2Limits returns the limits of each connection.
func http2Limits(cfg Config) h2.Options {
	return h2.Options{
		MaxStreams: maxStreams,
		// HTTP/2 counts 32 bytes more for each field. Like net/http, this allows for ten.
		MaxHeaderBytes: cfg.MaxHeaderBytes + 10*32,
		// A body that nobody reads leaves half of the connection's window to the others.
		StreamWindow: 1 << 20, ConnWindow: 2 << 20,
		UnsentBytes: 128 << 10,
		PrefaceTime: cfg.HeaderTimeout, WriteTime: cfg.WriteTimeout, IdleTime: cfg.IdleTimeout,
	}
}

// http2Conn is the h2.Protocol of a connection. What changes in it is guarded by the connection's lock.
type http2Conn struct {
	conn *conn
	// blank is what all requests have in common.
	blank http.Request
	head  http2Head
	date  dateHeader
	// startsLate says that startLate will be called.
	startsLate bool
	// fields is room for those of an answer.
	fields []hpack.HeaderField
}

// serveHTTP2 begins to serve the connection. read is what was read from it.
func (c *conn) serveHTTP2(read []byte) {
	c.http2.Store(true)
	c.framing.follow(read[:len(http2.ClientPreface)]) // from here on it lets everything pass
	c.srv.http2.Take(c, read, &http2Conn{conn: c, blank: http.Request{Proto: "HTTP/2.0", ProtoMajor: 2, RemoteAddr: c.RemoteAddr().String()}})
}

// http2Stream is a request with its body, and its ResponseWriter.
type http2Stream struct {
	h2.Stream
	conn   *http2Conn
	r      *http.Request
	cancel context.CancelFunc
	// refused is what is wrong with the head; nil for nothing.
	refused *trivetpb.Problem

	// These are guarded by the connection's lock.
	// in[at:] was received and not read. left is how many bytes are still to come, -1 if that is not known.
	in   []byte
	at   int
	left int64
	// expects says that the caller waits to be asked for the body.
	expects bool
	started bool // the handler
	readBy  time.Time
	// arrived has an element for who waits to read; nil if nobody has waited yet.
	arrived chan struct{}

	out http2Answer
}

// Open implements h2.Protocol.
func (c *http2Conn) Open(hc *h2.Conn, head *h2.Head) {
	s := &http2Stream{conn: c, left: -1}
	hc.Accept(&s.Stream, s)
	ctx, cancel := context.WithCancel(context.Background())
	s.r, s.cancel = c.blank.WithContext(ctx), cancel
	h, r := &c.head, s.r
	wellFormed := h.parse(head.Fields)
	r.Method, r.Body = h.method, http.NoBody
	switch {
	case head.TooLong:
		s.refused = c.conn.srv.headersTooLarge()
	case !wellFormed:
		s.refused = badRequest("the header fields break the rules of HTTP/2: it takes one :method, :scheme and :path, names in lower case, " +
			"a Content-Length in digits, and no fields about the connection")
	case head.Last && h.length > 0 && h.method != http.MethodGet && h.method != http.MethodHead: // those, net/http serves too
		s.refused = badRequest("the body did not arrive whole")
	default:
		r.RequestURI, r.Host, r.Header = h.target, h.authority, h.header
		if !head.Last {
			r.Body, r.ContentLength, s.left = s, h.length, h.length
			s.expects = len(h.header["Expect"]) > 0 && strings.EqualFold(h.header["Expect"][0], "100-continue")
		}
	}
	if s.left <= 0 || s.left > shortBody || s.expects {
		s.start()
	} else if !c.startsLate {
		c.startsLate = true
		time.AfterFunc(shortBodyWait, func() { c.startLate(hc) })
	}
}

// A body of up to shortBody bytes mostly follows its head at once. The handler begins when it is there, and so need not be woken twice; or
// else within shortBodyWait.
const shortBody, shortBodyWait = 16 << 10, 50 * time.Millisecond

// startLate begins all handlers that have not begun.
func (c *http2Conn) startLate(hc *h2.Conn) {
	hc.Lock()
	defer hc.Unlock()
	c.startsLate = false
	for s := range hc.Receivers() {
		s.(*http2Stream).start()
	}
}

func (s *http2Stream) start() {
	if !s.started {
		s.started = true
		s.Start()
	}
}

// Serve implements h2.Receiver.
func (s *http2Stream) Serve() {
	srv, r := s.conn.conn.srv, s.r
	c := http2Calls.Get().(*call)
	c.srv, c.w, c.r, c.conn = srv, s, r, s.conn.conn
	var err error
	r.URL, err = url.ParseRequestURI(r.RequestURI)
	whole := true
	switch {
	case s.refused != nil:
		c.refuseUnparsed(s.refused)
	case err != nil:
		c.refuseUnparsed(badRequest("the path cannot be read: write %% and control characters in per cent, such as %%25"))
	default:
		c.hostProblem = srv.checkHost(r)
		whole = c.serveWhole()
	}
	s.finish(whole)
	if srv.simple.has(c.resource) { // their handlers keep nothing of a call
		*c = call{}
		http2Calls.Put(c)
	}
}

var http2Calls = sync.Pool{New: func() any { return new(call) }}

// refuseUnparsed answers a request that could not be parsed.
func (c *call) refuseUnparsed(p *trivetpb.Problem) {
	c.start, c.r.URL = time.Now(), new(url.URL)
	c.writeProblem(p)
	c.srv.metrics.http.unparsed(int(c.status))
}

// Receive implements h2.Receiver.
func (s *http2Stream) Receive(data []byte) {
	if s.left >= 0 {
		if s.left -= int64(len(data)); s.left < 0 {
			s.Reset(http2.ErrCodeProtocol)
			return
		}
	}
	if s.at > len(s.in)/2 {
		s.in, s.at = s.in[:copy(s.in, s.in[s.at:])], 0
	}
	s.in = append(s.in, data...)
	s.wakeReader()
}

// ReceiveEnd implements h2.Receiver.
func (s *http2Stream) ReceiveEnd() {
	if s.left > 0 {
		s.Reset(http2.ErrCodeProtocol)
		return
	}
	s.start()
	s.wakeReader()
}

// Closed implements h2.Receiver.
func (s *http2Stream) Closed() {
	s.in, s.at = nil, 0
	s.cancel()
	s.wakeReader()
}

func (s *http2Stream) wakeReader() {
	select {
	case s.arrived <- struct{}{}:
	default:
	}
}

// Read reads the body.
func (s *http2Stream) Read(p []byte) (int, error) {
	hc := s.Conn()
	hc.Lock()
	defer hc.Unlock()
	if s.expects {
		s.expects = false
		s.Headers([]hpack.HeaderField{{Name: ":status", Value: "100"}}, false)
		hc.FlushApart()
	}
	for s.at == len(s.in) {
		var late <-chan time.Time
		switch {
		case s.Ended():
			return 0, io.ErrUnexpectedEOF
		case s.ReceivedAll():
			return 0, io.EOF
		case s.readBy.IsZero():
		case time.Until(s.readBy) <= 0:
			return 0, os.ErrDeadlineExceeded
		default:
			late = time.After(time.Until(s.readBy))
		}
		if s.arrived == nil {
			s.arrived = make(chan struct{}, 1)
		}
		hc.Unlock()
		select {
		case <-s.arrived:
		case <-late:
		}
		hc.Lock()
	}
	n := copy(p, s.in[s.at:])
	if s.at += n; s.at == len(s.in) {
		s.in, s.at = nil, 0 // only what is unread counts against the window
	}
	s.Consumed(n)
	return n, nil
}

// Close is part of the body.
func (s *http2Stream) Close() error { return nil }

// SetReadDeadline sets the deadline for the body.
func (s *http2Stream) SetReadDeadline(t time.Time) error {
	s.Conn().Lock()
	defer s.Conn().Unlock()
	s.readBy = t
	return nil
}
