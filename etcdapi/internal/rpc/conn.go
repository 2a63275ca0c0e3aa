package rpc

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

const (
	// mostStreams is how many calls a connection may have at one time.
	mostStreams = 1 << 16
	// connWindow is how many bytes the peer may send before it hears that they have arrived. Memory is limited by Options.MaxHeld.
	connWindow = 16 << 20
	// readBytes is how much is read at one time.
	readBytes = 32 << 10
	// prefaceTime is how long a peer may take to begin, and arriveTime how long a message may take to arrive.
	prefaceTime = 30 * time.Second
	arriveTime  = 30 * time.Second
	// restTime is how often connections are looked at for those that have no calls.
	restTime = time.Minute
	// lookTime is how often a connection looks for calls that have to end.
	lookTime = time.Second
)

// conn is a connection. Its fields belong to the goroutine of serve, except those of outbox and those that say otherwise.
type conn struct {
	outbox
	srv    *Server
	framer *http2.Framer
	fields *hpack.Decoder
	// head is of the call whose fields arrive; id and last belong to it.
	head     header
	id       uint32
	last     bool
	received int // bytes that the peer has not heard of yet

	// Guarded by mu:
	streams  map[uint32]*stream
	greatest uint32 // id of a stream
	// rested is greatest at the last call of rest, noStream before the first; asked says that the peer was asked to make no more calls.
	rested uint32
	asked  bool
	// greeted says that the peer was told what it may do.
	greeted bool
	leaving bool
	late    *time.Timer // runs while there are unary calls; see endLate
	// smaller: the peer wants a smaller table of header fields than we may have; see headers.
	smaller bool

	calls sync.WaitGroup
	// ctx is the context of streams and of calls without a deadline, timed of those whose caller has one.
	ctx, timed context.Context
	cancel     context.CancelFunc
	begin      func() error // reads how the peer begins
}

// limitedKey is the key under which a context says that the caller has set a deadline.
type limitedKey struct{}

// Limited reports whether the caller of this context's call has set its deadline, and not the server.
func Limited(ctx context.Context) bool { return ctx.Value(limitedKey{}) != nil }

func newConn(s *Server, nc net.Conn) *conn {
	c := &conn{srv: s, streams: map[uint32]*stream{}, rested: noStream}
	c.nc, c.turn = nc, map[*stream]struct{}{}
	c.window, c.initial = 1<<16-1, 1<<16-1 // until the peer says otherwise (RFC 9113, section 6.9.2)
	c.ctx, c.cancel = context.WithCancel(grpcpeer.NewContext(context.Background(), &grpcpeer.Peer{Addr: nc.RemoteAddr()}))
	c.timed = context.WithValue(c.ctx, limitedKey{}, true)
	r := bufio.NewReaderSize(nc, readBytes)
	c.framer = http2.NewFramer(io.Discard, r)
	c.framer.SetReuseFrames()
	c.framer.SetMaxReadFrameSize(frameBytes)
	c.fields = hpack.NewDecoder(4096, func(f hpack.HeaderField) { c.head.field(f, s.metadata) })
	c.fields.SetMaxStringLength(maxHeaderBytes)
	preface := make([]byte, len(http2.ClientPreface))
	_ = nc.SetReadDeadline(time.Now().Add(prefaceTime))
	c.begin = func() error {
		if _, err := io.ReadFull(r, preface); err != nil {
			return err
		}
		if string(preface) != http2.ClientPreface {
			return errors.New("no preface of HTTP/2")
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.leaving { // there is a deadline for its end
			return nil
		}
		return nc.SetReadDeadline(time.Time{})
	}
	return c
}

// serve serves the connection until it ends.
func (c *conn) serve() {
	defer c.srv.ended(c)
	code, err := http2.ErrCodeNo, c.begin()
	if err == nil {
		c.greet()
		for err == nil {
			err = c.next()
		}
		var broken http2.ConnectionError
		if errors.As(err, &broken) {
			code = http2.ErrCode(broken)
		} else if errors.Is(err, http2.ErrFrameTooLarge) {
			code = http2.ErrCodeFrameSize
		}
	}
	c.mu.Lock()
	if code != http2.ErrCodeNo && c.err == nil {
		c.goAway(code)
		c.flush()
	}
	if c.err == nil {
		c.err = err
	}
	for id := range c.streams {
		c.end(c.streams[id])
	}
	if c.late != nil {
		c.late.Stop()
	}
	c.releasePing() // for its timer: nothing is sent any more
	c.mu.Unlock()
	c.cancel()
	c.nc.Close()
	c.calls.Wait()
}

// greet says what the peer may do.
func (c *conn) greet() {
	c.mu.Lock()
	defer c.mu.Unlock()
	var settings []byte
	for _, s := range [...]http2.Setting{
		{ID: http2.SettingMaxConcurrentStreams, Val: mostStreams},
		// A message always fits, so that a call never waits for a window.
		{ID: http2.SettingInitialWindowSize, Val: uint32(c.srv.streamWindow())},
		{ID: http2.SettingMaxHeaderListSize, Val: maxHeaderBytes},
	} {
		settings = append(settings, byte(s.ID>>8), byte(s.ID), byte(s.Val>>24), byte(s.Val>>16), byte(s.Val>>8), byte(s.Val))
	}
	c.frame(http2.FrameSettings, 0, 0, settings)
	c.greeted = true
	c.windowUpdate(0, connWindow-(1<<16-1))
	c.flushApart()
}

// spareWindow is how much more a stream takes than a message.
const spareWindow = 1 << 16

// streamWindow is how many bytes a peer may send on a stream before its service has read them.
func (s *Server) streamWindow() int { return s.options.MaxMessage + spareWindow }

// goAway says that no further calls are taken. mu must be held.
func (c *conn) goAway(code http2.ErrCode) { c.goAwayAfter(c.greatest, code) }

func (c *conn) goAwayAfter(id uint32, code http2.ErrCode) {
	c.frame(http2.FrameGoAway, 0, 0, []byte{byte(id >> 24), byte(id >> 16), byte(id >> 8), byte(id), 0, 0, 0, byte(code)})
}

// leave takes no more calls, and closes the connection when the last one has ended.
func (c *conn) leave() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaveNow()
}

// leaveNow is leave with mu held.
func (c *conn) leaveNow() {
	c.leaving = true
	if c.greeted { // the settings are the first thing that a peer must hear
		c.goAway(http2.ErrCodeNo)
	}
	c.closing = len(c.streams) == 0
	c.flushApart()
}

// noStream is the id of no stream.
const noStream = 1 << 31

// rest is called every restTime. A connection that has had no call since the last time is given up in two steps, so that no call is lost that
// begins at the same moment: the peer is asked to make no more calls on it, by which it closes it, and if it does not, it is closed here.
func (c *conn) rest() {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch idle := len(c.streams) == 0 && c.greatest == c.rested; {
	case !idle:
		c.rested = c.greatest
	case !c.asked:
		c.asked = true
		c.goAwayAfter(1<<31-1, http2.ErrCodeNo)
		c.flushApart()
	case !c.leaving:
		c.leaveNow()
	}
}

// next reads a frame, and does what it says.
func (c *conn) next() error {
	c.mu.Lock()
	unread := c.unsent.bytes > 2*unsentBytes
	c.mu.Unlock()
	if unread { // it asks, and does not read the answers
		return http2.ConnectionError(http2.ErrCodeEnhanceYourCalm)
	}
	f, err := c.framer.ReadFrame()
	if broken := (http2.StreamError{}); errors.As(err, &broken) {
		c.reset(broken.StreamID, broken.Code)
		return nil
	}
	if err != nil {
		return err
	}
	switch f := f.(type) {
	case *http2.DataFrame:
		return c.content(f)
	case *http2.HeadersFrame:
		c.head, c.id, c.last = header{}, f.StreamID, f.StreamEnded()
		return c.moreFields(f.HeaderBlockFragment(), f.HeadersEnded())
	case *http2.ContinuationFrame:
		return c.moreFields(f.HeaderBlockFragment(), f.HeadersEnded())
	case *http2.SettingsFrame:
		return c.settings(f)
	case *http2.WindowUpdateFrame:
		return c.grow(f.StreamID, int64(f.Increment))
	case *http2.RSTStreamFrame:
		c.mu.Lock()
		defer c.mu.Unlock()
		c.end(c.streams[f.StreamID])
		c.flushApart() // it may have been the last one
	case *http2.PingFrame:
		if !f.IsAck() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.ping(f.Data)
		}
	}
	return nil
}

func (c *conn) settings(f *http2.SettingsFrame) error {
	if f.IsAck() {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if initial, ok := f.Value(http2.SettingInitialWindowSize); ok {
		if initial > 1<<31-1 {
			return http2.ConnectionError(http2.ErrCodeFlowControl)
		}
		for _, s := range c.streams {
			s.window += int64(initial) - c.initial
			s.grow()
		}
		c.initial = int64(initial)
	}
	if size, ok := f.Value(http2.SettingHeaderTableSize); ok && size < 4096 {
		c.smaller = true
	}
	c.frame(http2.FrameSettings, http2.FlagSettingsAck, 0, nil)
	c.flushApart()
	return nil
}

// grow adds to the window of a stream, or of the connection if id is 0.
func (c *conn) grow(id uint32, more int64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	window := &c.window
	s := c.streams[id]
	if s != nil {
		window = &s.window
	} else if id != 0 { // it has ended
		return nil
	}
	if *window += more; *window > 1<<31-1 {
		return http2.ConnectionError(http2.ErrCodeFlowControl)
	}
	if s != nil {
		s.grow()
	} else {
		c.passTurn()
	}
	return nil
}

// reset ends a stream, and tells the peer.
func (c *conn) reset(id uint32, code http2.ErrCode) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.end(c.streams[id])
	c.frame(http2.FrameRSTStream, 0, id, []byte{0, 0, 0, byte(code)})
	c.flushApart()
}

// end takes a stream out, and ends its context; nil is none. mu must be held.
func (c *conn) end(s *stream) {
	if s == nil || s.ended {
		return
	}
	s.ended = true
	delete(c.streams, s.id)
	if s.cancel != nil {
		s.cancel()
	}
	c.srv.held.Add(-int64(s.held))
	s.held = 0
	s.arrived()
	s.grow()
	if c.leaving && len(c.streams) == 0 {
		c.closing = true
	}
}

// moreFields takes a part of a call's header fields.
func (c *conn) moreFields(part []byte, ended bool) error {
	if _, err := c.fields.Write(part); err != nil {
		return http2.ConnectionError(http2.ErrCodeCompression)
	}
	if c.head.bytes > 2*maxHeaderBytes { // reading on would cost more than to begin again
		return http2.ConnectionError(http2.ErrCodeEnhanceYourCalm)
	}
	if !ended {
		return nil
	}
	if err := c.fields.Close(); err != nil {
		return http2.ConnectionError(http2.ErrCodeCompression)
	}
	c.mu.Lock()
	known, new := c.streams[c.id], c.id > c.greatest
	c.greatest = max(c.greatest, c.id)
	c.mu.Unlock()
	switch {
	case known != nil: // trailers: the caller sends no more
		c.ended(known)
		return nil
	case c.id%2 == 0:
		return http2.ConnectionError(http2.ErrCodeProtocol)
	case !new: // the end of its call crosses ours
		return nil
	}
	return c.call()
}

// call begins the call whose header fields have arrived.
func (c *conn) call() error {
	h := &c.head
	m := c.srv.methods[h.path]
	s := &stream{conn: c, id: c.id, method: m}
	var refused error
	switch {
	case h.method != "POST" || !strings.HasPrefix(h.contentType, "application/grpc"):
		c.mu.Lock()
		defer c.mu.Unlock()
		fields := appendField(nil, ":status", "415")
		c.frame(http2.FrameHeaders, http2.FlagHeadersEndHeaders|http2.FlagHeadersEndStream, c.id, fields)
		c.flushApart()
		return nil
	case h.bytes > maxHeaderBytes:
		refused = status.Errorf(codes.ResourceExhausted, "the header fields have more than %d bytes", maxHeaderBytes)
	case m == nil:
		refused = c.srv.unknown(h.path)
	case h.encoding != "" && h.encoding != "identity":
		refused = status.Errorf(codes.Unimplemented, "messages compressed by %q are not taken: send them as they are", h.encoding)
	case h.bad:
		refused = status.Error(codes.Internal, "malformed grpc-timeout")
	}
	c.mu.Lock()
	if c.leaving || len(c.streams) >= mostStreams {
		c.mu.Unlock()
		c.reset(c.id, http2.ErrCodeRefusedStream)
		return nil
	}
	s.window, s.held = c.initial, h.kept
	if c.srv.held.Add(int64(h.kept)) > c.srv.options.MaxHeld && refused == nil {
		refused = errManyRequests
	}
	if refused != nil {
		s.finish(refused, nil)
		c.flushApart()
		c.mu.Unlock()
		return nil
	}
	c.streams[c.id] = s
	s.open(h)
	c.lookLater()
	c.mu.Unlock()
	if c.last {
		c.ended(s)
	}
	return nil
}

// lookLater has endLate called after lookTime. mu must be held.
func (c *conn) lookLater() {
	if c.late == nil && c.err == nil {
		c.late = time.AfterFunc(lookTime, c.endLate)
	}
}

// endLate ends calls that hold memory while nobody waits for the end of their context: those whose request does not arrive, and those
// whose answer is not taken.
func (c *conn) endLate() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.late = nil
	for _, s := range c.streams {
		unary := s.method.unary != nil
		over := unary && time.Now().After(s.until)
		// The server's own time is for making an answer. Who set none may take his time to read it.
		unwanted := over && s.limited
		arriving := unary && !s.sent || len(s.in) > 0 && s.size() > len(s.in)
		// A stream that nobody reads may stay, if it does not hold what its caller sends.
		holds := unary || len(s.in) > spareWindow
		switch {
		case arriving && (over || time.Since(s.since) >= arriveTime):
			s.finish(status.Error(codes.DeadlineExceeded, "the request has not arrived in time"), nil)
		case !s.waiting.IsZero() && holds && (unwanted || time.Since(s.waiting) >= writeTime):
			c.frame(http2.FrameRSTStream, 0, s.id, []byte{0, 0, 0, byte(http2.ErrCodeCancel)})
			c.end(s)
		case unary || len(s.in) > 0:
			c.lookLater()
		}
	}
	c.flushApart()
}

// content takes a part of what a caller sends.
func (c *conn) content(f *http2.DataFrame) error {
	c.mu.Lock()
	if c.received += int(f.Length); c.received > connWindow/4 {
		c.windowUpdate(0, uint32(c.received))
		c.received = 0
		c.flushApart()
	}
	defer c.mu.Unlock()
	s := c.streams[f.StreamID]
	if s == nil { // it has ended already
		return nil
	}
	if s.sent {
		c.refuse(s)
		return nil
	}
	s.read += int(f.Length) - len(f.Data()) // padding
	if err := s.receive(f.Data()); err != nil {
		s.finish(err, nil)
		c.flushApart()
		return nil
	}
	if f.StreamEnded() {
		c.sent(s)
	}
	return nil
}

// refuse ends a stream on which something arrived after its end (RFC 9113, section 5.1). mu must be held.
func (c *conn) refuse(s *stream) {
	c.frame(http2.FrameRSTStream, 0, s.id, []byte{0, 0, 0, byte(http2.ErrCodeStreamClosed)})
	c.end(s)
	c.flushApart()
}

// ended is called when header fields say that the caller sends no more.
func (c *conn) ended(s *stream) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.sent {
		c.refuse(s)
		return
	}
	c.sent(s)
}

// sent notes that the caller sends no more, which begins a unary call. mu must be held.
func (c *conn) sent(s *stream) {
	s.sent = true
	s.arrived()
	if s.method.unary != nil && !s.ended {
		c.calls.Add(1)
		c.srv.workers.run(s)
	}
}
