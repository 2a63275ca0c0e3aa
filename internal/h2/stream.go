package h2

import (
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// WindowStep is after how many Consumed bytes of a stream, at the latest, the peer is told that it may send more.
const WindowStep = 32 << 10

// Receiver is a Protocol's side of a stream. Its methods, except Serve, are called with the connection's lock, and must not wait.
type Receiver interface {
	// Receive takes data, which is valid until it returns.
	Receive(data []byte)
	// ReceiveEnd says that the peer sends no more.
	ReceiveEnd()
	// Closed says that the stream has ended, for whatever reason. It is called once, and nothing is received after it.
	Closed()
	// Serve is the call; see Stream.Start.
	Serve()
}

// Stream is a request and its answer. Its methods need the connection's lock. What they send waits for a flush. Once the stream has
// ended they send nothing.
type Stream struct {
	conn     *Conn
	receiver Receiver
	id       uint32

	receivedAll, ended bool
	inflow             inflow
	// unread is how many bytes of the connection's window the stream has.
	unread int
	// window is how many bytes the peer takes.
	window int64
	// woken has an element for who waits to send, when the peer takes more or the stream has ended; nil if nobody has waited yet.
	woken   chan struct{}
	waiting time.Time
	bulk    atomic.Bool
}

// Accept makes s the stream for which Protocol.Open is being called.
func (c *Conn) Accept(s *Stream, r Receiver) {
	*s = Stream{conn: c, receiver: r, id: c.headID, receivedAll: c.head.Last, window: c.initial, inflow: inflow{left: c.srv.options.StreamWindow}}
	c.streams[s.id] = s
}

// Conn returns the stream's connection. It needs no lock.
func (s *Stream) Conn() *Conn { return s.conn }

// ReceivedAll reports whether the peer has ended its side in order.
func (s *Stream) ReceivedAll() bool { return s.receivedAll }

// Ended reports whether nothing can be sent or received any more.
func (s *Stream) Ended() bool { return s.ended }

// SetBulk says whether the stream's data comes in bursts that the peer should take whole. Pings are then answered late even if it uses up
// a window, so that grpc-go's windows grow to the size of a burst, and stay so (ping.go). On a slow link other streams then wait behind more data.
// It needs no lock.
func (s *Stream) SetBulk(bulk bool) { s.bulk.Store(bulk) }

// Waiting returns since when Data has waited without sending anything; zero if it does not wait.
func (s *Stream) Waiting() time.Time { return s.waiting }

// Start has a worker call the receiver's Serve, and flush after it. It may be called once, while the stream is open.
func (s *Stream) Start() {
	s.conn.calls++
	s.conn.tasks.Add(1)
	s.conn.srv.workers.run(s)
}

func (s *Stream) run() {
	c := s.conn
	defer c.tasks.Done()
	s.receiver.Serve()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls--
	c.Flush()
}

func (s *Stream) receiveEnd() {
	s.receivedAll = true
	s.receiver.ReceiveEnd()
}

// Consumed says that n bytes that were received take no memory any more, so that the peer may send others.
func (s *Stream) Consumed(n int) {
	if !s.receivedAll && !s.ended {
		s.conn.allow(s.id, &s.inflow, n, WindowStep)
	}
	n = min(n, s.unread)
	s.unread -= n
	s.conn.giveBack(n)
}

// Headers sends header fields or trailers, and ends the stream if they are last. Fields that are Sensitive stay out of the peer's table, which
// is also best for those whose values do not come again.
func (s *Stream) Headers(fields []hpack.HeaderField, last bool) {
	if s.ended {
		return
	}
	c := s.conn
	kind, flags, block := http2.FrameHeaders, http2.Flags(0), c.fields.encode(fields)
	if last {
		flags = http2.FlagHeadersEndStream
	}
	for len(block) > frameBytes {
		c.frame(kind, flags, s.id, block[:frameBytes])
		kind, flags, block = http2.FrameContinuation, 0, block[frameBytes:]
	}
	c.frame(kind, flags|http2.FlagHeadersEndHeaders, s.id, block)
	if last {
		s.sentAll()
	}
}

// Data sends copies of first and of the parts of rest, and ends the stream if they are last. While the peer takes no more it waits,
// without the lock. If the deadline passes meanwhile (zero is none), it resets the stream. It returns false if the stream ended before all was
// sent. Only one goroutine at a time may call it.
func (s *Stream) Data(first []byte, rest [][]byte, last bool, deadline time.Time) bool {
	c := s.conn
	defer c.passTurn()
	left := len(first)
	for _, part := range rest {
		left += len(part)
	}
	for left > 0 || last {
		for left > 0 && !s.ended && (s.window <= 0 || !c.hasRoom()) {
			s.await(deadline)
		}
		if s.waiting = (time.Time{}); s.ended {
			return false
		}
		n := int(max(0, min(int64(left), frameBytes, c.window, s.window)))
		c.window, s.window, left = c.window-int64(n), s.window-int64(n), left-n
		flags := http2.Flags(0)
		if left == 0 && last {
			flags = http2.FlagDataEndStream
		}
		c.frameHead(n, http2.FrameData, flags, s.id)
		for n > len(first) {
			c.unsent.add(first)
			n, first, rest = n-len(first), rest[0], rest[1:]
		}
		c.unsent.add(first[:n])
		if first = first[n:]; flags != 0 {
			s.sentAll()
			return true
		}
	}
	return !s.ended
}

// await waits until the stream may be able to send more, or has ended.
func (s *Stream) await(deadline time.Time) {
	c := s.conn
	if !s.bulk.Load() && (s.window <= 0 || c.window <= 0) {
		c.pings.urgent = true
		c.releasePing()
	}
	c.FlushApart()
	if s.waiting.IsZero() {
		s.waiting = time.Now()
	}
	if s.woken == nil {
		s.woken = make(chan struct{}, 1)
	}
	if s.window > 0 { // otherwise only its own window helps
		defer c.turn.Remove(c.turn.PushBack(s))
	}
	c.passTurn()
	var late <-chan time.Time
	if !deadline.IsZero() {
		late = time.After(time.Until(deadline))
	}
	c.mu.Unlock()
	select {
	case <-s.woken:
		c.mu.Lock()
	case <-late:
		c.mu.Lock()
		s.Reset(http2.ErrCodeCancel)
		c.FlushApart()
	}
}

// wake wakes who waits to send.
func (s *Stream) wake() {
	select {
	case s.woken <- struct{}{}:
	default: // it is awake, or has never waited
	}
}

// sentAll ends a stream whose answer is complete.
func (s *Stream) sentAll() {
	switch c := s.conn; {
	case s.receivedAll:
	case len(c.unwanted) >= c.srv.options.MaxStreams:
		c.numberFrame(http2.FrameRSTStream, s.id, uint32(http2.ErrCodeNo))
	case c.unwanted == nil:
		c.unwanted = map[uint32]time.Time{s.id: time.Now()}
		time.AfterFunc(unwantedTime, c.stopUnwanted)
	default:
		c.unwanted[s.id] = time.Now()
	}
	s.end()
}

// unwantedTime is how long a peer has its answer at least, and half of how long at most, before it is told not to send the
// rest of the request (RFC 9113, section 8.1). curl 7.88 drops an answer that arrives together with that.
const unwantedTime = 250 * time.Millisecond

func (c *Conn) stopUnwanted() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, answered := range c.unwanted {
		if time.Since(answered) >= unwantedTime {
			c.numberFrame(http2.FrameRSTStream, id, uint32(http2.ErrCodeNo))
			delete(c.unwanted, id)
		}
	}
	if c.FlushApart(); len(c.unwanted) > 0 {
		time.AfterFunc(unwantedTime, c.stopUnwanted)
	} else {
		c.unwanted = nil
	}
}

// Reset ends the stream, and tells the peer.
func (s *Stream) Reset(code http2.ErrCode) {
	if !s.ended {
		s.conn.numberFrame(http2.FrameRSTStream, s.id, uint32(code))
		s.end()
	}
}

// end takes an open stream out.
func (s *Stream) end() {
	c := s.conn
	s.ended = true
	if delete(c.streams, s.id); len(c.streams) == 0 {
		c.idleSince, c.closing = time.Now(), c.leaving
	}
	s.Consumed(s.unread)
	s.wake()
	s.receiver.Closed()
}
