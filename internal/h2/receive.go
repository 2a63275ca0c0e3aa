package h2

import (
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// Why a connection ends.
var (
	errProtocol    error = http2.ConnectionError(http2.ErrCodeProtocol)
	errFlowControl error = http2.ConnectionError(http2.ErrCodeFlowControl)
	errCompression error = http2.ConnectionError(http2.ErrCodeCompression)
	errTooMuch     error = http2.ConnectionError(http2.ErrCodeEnhanceYourCalm)
)

// next reads a frame, and does what it says.
func (c *Conn) next() error {
	f, err := c.framer.ReadFrame()
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.unsent.bytes
	if before > mostUnsent { // it asks, and does not read the answers
		return errTooMuch
	}
	err = c.receive(f)
	if c.unsent.bytes > before || c.closing {
		c.FlushApart()
	}
	return err
}

func (c *Conn) receive(f http2.Frame) error {
	switch h := f.Header(); h.Type {
	case http2.FrameData, http2.FrameWindowUpdate, http2.FrameRSTStream:
		if h.StreamID > c.greatest { // it was never opened
			return errProtocol
		}
		if h.Type == http2.FrameRSTStream || h.Flags.Has(http2.FlagDataEndStream) {
			delete(c.unwanted, h.StreamID)
		}
	}
	switch f := f.(type) {
	case *http2.DataFrame:
		return c.data(f)
	case *http2.HeadersFrame:
		clear(c.head.Fields) // or long values stay behind shorter heads
		c.head, c.headID, c.headBytes = Head{Fields: c.head.Fields[:0], Last: f.StreamEnded()}, f.StreamID, 0
		return c.moreFields(f.HeaderBlockFragment(), f.HeadersEnded())
	case *http2.ContinuationFrame:
		c.headBytes++ // so that empty ones have an end too
		return c.moreFields(f.HeaderBlockFragment(), f.HeadersEnded())
	case *http2.SettingsFrame:
		return c.settings(f)
	case *http2.WindowUpdateFrame:
		return c.grow(f.StreamID, int64(f.Increment))
	case *http2.RSTStreamFrame:
		if s := c.streams[f.StreamID]; s != nil {
			s.end()
		}
	case *http2.PingFrame:
		if !f.IsAck() {
			c.ping(f.Data)
		}
	case *http2.PushPromiseFrame:
		return errProtocol
	}
	return nil
}

func (c *Conn) settings(f *http2.SettingsFrame) error {
	if f.IsAck() {
		return nil
	}
	before := c.initial
	for i := range f.NumSettings() {
		s := f.Setting(i)
		if err := s.Valid(); err != nil {
			return err
		}
		switch s.ID {
		case http2.SettingInitialWindowSize:
			c.initial = int64(s.Val)
		case http2.SettingHeaderTableSize:
			c.fields.resize(s.Val)
		}
	}
	if c.initial != before {
		for id := range c.streams {
			if err := c.grow(id, c.initial-before); err != nil {
				return err
			}
		}
	}
	c.frame(http2.FrameSettings, http2.FlagSettingsAck, 0, nil)
	return nil
}

// grow adds to what the peer takes on a stream, or on the connection if id is 0.
func (c *Conn) grow(id uint32, more int64) error {
	var window int64
	if id == 0 {
		c.window += more
		window = c.window
		c.passTurn()
	} else if s := c.streams[id]; s != nil {
		s.window += more
		window = s.window
		s.wake()
	}
	if window > largest {
		return errFlowControl
	}
	return nil
}

// mostHeadBytes is the size of header fields from which reading on would cost more than a new connection.
func (c *Conn) mostHeadBytes() int { return 2*c.srv.options.MaxHeaderBytes + frameBytes }

// field takes a header field from the decoder.
func (c *Conn) field(f hpack.HeaderField) {
	c.headBytes += int(f.Size())
	if c.head.TooLong = c.headBytes > c.srv.options.MaxHeaderBytes; !c.head.TooLong {
		c.head.Fields = append(c.head.Fields, f)
	}
}

// moreFields takes a part of the header fields of a stream.
func (c *Conn) moreFields(part []byte, ended bool) error {
	if _, err := c.decoder.Write(part); err != nil {
		return errCompression
	}
	if c.headBytes > c.mostHeadBytes() {
		return errTooMuch
	}
	if !ended {
		return nil
	}
	if c.decoder.Close() != nil {
		return errCompression
	}
	switch s := c.streams[c.headID]; {
	case c.headID%2 == 0:
		return errProtocol
	case c.headID > c.greatest:
		c.open()
	case s == nil && len(c.head.Fields) > 0 && c.head.Fields[0].IsPseudo(): // a request whose id is too low
		return errProtocol
	case s == nil: // its trailers cross our end of the stream
	case s.receivedAll:
		s.Reset(http2.ErrCodeStreamClosed)
	case !c.head.Last:
		s.Reset(http2.ErrCodeProtocol)
	default:
		s.receiveEnd()
	}
	return nil
}

// open begins the stream whose header fields have arrived.
func (c *Conn) open() {
	c.greatest = c.headID
	if most := c.srv.options.MaxStreams; c.leaving || len(c.streams) >= most || c.calls >= 2*most {
		c.numberFrame(http2.FrameRSTStream, c.headID, uint32(http2.ErrCodeRefusedStream))
		return
	}
	c.taken = c.headID
	c.protocol.Open(c, &c.head)
	if s := c.streams[c.headID]; s != nil && c.head.Last {
		s.receiveEnd()
	}
}

// data takes a part of what the peer sends on a stream.
func (c *Conn) data(f *http2.DataFrame) error {
	size := int(f.Length)
	if !c.inflow.take(size) {
		return errFlowControl
	}
	s := c.streams[f.StreamID]
	if s == nil || c.srv.options.OwnQuota {
		c.giveBack(size)
	} else {
		s.unread += size
	}
	switch {
	case s == nil: // it has ended already
	case s.receivedAll:
		s.Reset(http2.ErrCodeStreamClosed)
	case !s.inflow.take(size):
		s.Reset(http2.ErrCodeFlowControl)
	default:
		s.Consumed(size - len(f.Data())) // padding
		if s.receiver.Receive(f.Data()); f.StreamEnded() && !s.ended {
			s.receiveEnd()
		}
	}
	return nil
}

// giveBack allows the peer to send n more bytes on the connection.
func (c *Conn) giveBack(n int) { c.allow(0, &c.inflow, n, c.srv.options.ConnWindow/4) }

// inflow is a window of the peer's.
type inflow struct {
	left int // bytes that it may send
	owed int // further ones, of which it has not heard
}

// take reports whether n bytes were allowed.
func (w *inflow) take(n int) bool {
	w.left -= n
	return w.left >= 0
}

// allow adds n bytes to the window of a stream, or of the connection if id is 0. The peer is told once they are step, or more than it has left.
func (c *Conn) allow(id uint32, w *inflow, n, step int) {
	if w.owed += n; w.owed == 0 || w.owed < min(step, w.left) {
		return
	}
	c.numberFrame(http2.FrameWindowUpdate, id, uint32(w.owed))
	w.left, w.owed = w.left+w.owed, 0
	c.FlushApart()
}
