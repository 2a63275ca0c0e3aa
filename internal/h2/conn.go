package h2

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"iter"
	"net"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

const (
	// readBytes is how much is read at one time.
	readBytes = 32 << 10
	// firstWindow is the size of windows until they are said to have another (RFC 9113, section 6.9.2), and largest the limit of
	// windows and of the ids of streams.
	firstWindow, largest = 1<<16 - 1, 1<<31 - 1
	// tableBytes is the size of the tables of header fields.
	tableBytes = 4096
	// lingerTime is how long the peer has to act on the word that the connection ends.
	lingerTime = time.Second
)

// Conn is a connection. Its methods, except Lock, need its lock.
type Conn struct {
	srv      *Server
	nc       net.Conn
	protocol Protocol
	// tasks counts the calls, and the worker that writes.
	tasks sync.WaitGroup

	// These belong to the reader.
	in      *bufio.Reader
	framer  *http2.Framer
	decoder *hpack.Decoder
	// head is of the stream whose fields arrive.
	head      Head
	headID    uint32
	headBytes int

	mu sync.Mutex // guards the rest
	outbox
	inflow  inflow
	pings   pings
	streams map[uint32]*Stream
	// unwanted has the streams that were answered while the peer still sends, and when; nil if stopUnwanted will not be called.
	unwanted map[uint32]time.Time
	calls    int    // that run
	greatest uint32 // id of a stream
	taken    uint32 // the greatest id of a stream that was not refused
	// idleSince is when the last stream ended. idle looks at that, and ends a connection that has retired.
	idleSince time.Time
	idle      *time.Timer
	// The stages of a connection: the peer was told what it may do; it was asked to open no more streams; it cannot; nothing is read any more.
	greeted, retired, leaving, over bool
}

func newConn(s *Server, nc net.Conn, read []byte, p Protocol) *Conn {
	c := &Conn{srv: s, nc: nc, protocol: p, streams: map[uint32]*Stream{}}
	c.window, c.initial = firstWindow, firstWindow
	c.inflow.left = s.options.ConnWindow
	c.fields.hpack = hpack.NewEncoder(&c.fields.block)
	c.in = bufio.NewReaderSize(io.MultiReader(bytes.NewReader(read), nc), readBytes)
	c.framer = http2.NewFramer(io.Discard, c.in)
	c.framer.SetReuseFrames()
	c.framer.SetMaxReadFrameSize(frameBytes)
	c.decoder = hpack.NewDecoder(tableBytes, c.field)
	c.decoder.SetMaxStringLength(c.mostHeadBytes())
	_ = nc.SetReadDeadline(time.Now().Add(s.options.PrefaceTime))
	return c
}

// Lock takes the connection's lock. A Protocol may guard its own state with it.
func (c *Conn) Lock() { c.mu.Lock() }

// Unlock releases it.
func (c *Conn) Unlock() { c.mu.Unlock() }

// Receivers yields those of all open streams. These may be ended meanwhile.
func (c *Conn) Receivers() iter.Seq[Receiver] {
	return func(yield func(Receiver) bool) {
		for _, s := range c.streams {
			if !yield(s.receiver) {
				return
			}
		}
	}
}

// serve serves the connection, and returns when it and its calls have ended.
func (c *Conn) serve() {
	err := c.greet()
	for err == nil {
		err = c.next()
	}
	c.mu.Lock()
	grace := time.Duration(0)
	if code, ok := violation(err); ok {
		c.goAway(c.taken, code)
		c.FlushApart()
		grace = lingerTime
	}
	c.over = true
	for _, s := range c.streams {
		s.end()
	}
	if c.idle != nil {
		c.idle.Stop()
	}
	c.releasePing() // for its timer
	c.mu.Unlock()
	cut := time.AfterFunc(grace, func() { c.nc.Close() })
	c.tasks.Wait()
	cut.Stop()
	c.nc.Close()
}

// violation returns what to tell a peer that has broken the rules; false if err is the network's.
func violation(err error) (http2.ErrCode, bool) {
	if broken, ok := errors.AsType[http2.ConnectionError](err); ok {
		return http2.ErrCode(broken), true
	}
	// A frame that cannot be parsed may have had header fields, without which later ones would be decoded wrongly.
	if broken, ok := errors.AsType[http2.StreamError](err); ok {
		return broken.Code, true
	}
	return http2.ErrCodeFrameSize, errors.Is(err, http2.ErrFrameTooLarge)
}

func readPreface(in io.Reader) error {
	var preface [len(http2.ClientPreface)]byte
	if _, err := io.ReadFull(in, preface[:]); err != nil {
		return err
	}
	if string(preface[:]) != http2.ClientPreface {
		return errors.New("no preface of HTTP/2")
	}
	return nil
}

// greet reads how the peer begins, and says what it may do.
func (c *Conn) greet() error {
	if err := readPreface(c.in); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	o := &c.srv.options
	var settings []byte
	for _, s := range [...]http2.Setting{
		{ID: http2.SettingMaxConcurrentStreams, Val: uint32(o.MaxStreams)},
		{ID: http2.SettingInitialWindowSize, Val: uint32(o.StreamWindow)},
		{ID: http2.SettingMaxHeaderListSize, Val: uint32(o.MaxHeaderBytes)},
	} {
		settings = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint16(settings, uint16(s.ID)), s.Val)
	}
	c.frame(http2.FrameSettings, 0, 0, settings)
	c.numberFrame(http2.FrameWindowUpdate, 0, uint32(o.ConnWindow-firstWindow))
	c.greeted, c.idleSince, c.idle = true, time.Now(), time.AfterFunc(o.IdleTime, c.endIfIdle)
	defer c.FlushApart()
	if c.leaving { // there is a deadline for its end
		c.goAway(0, http2.ErrCodeNo)
		return nil
	}
	if c.retired {
		c.askToGo()
	}
	return c.nc.SetReadDeadline(time.Time{})
}

// goAway says that no stream after id is served.
func (c *Conn) goAway(id uint32, code http2.ErrCode) {
	c.frame(http2.FrameGoAway, 0, 0, binary.BigEndian.AppendUint64(nil, uint64(id)<<32|uint64(code)))
}

// Retire gives the connection up in two steps, so that no stream is lost that begins at the same moment (RFC 9113, section 6.8): the peer is
// asked to open no more, and half a second later they are refused. The connection is closed after the last one.
func (c *Conn) Retire() {
	if c.retired || c.leaving || c.over {
		return
	}
	if c.retired = true; c.greeted {
		c.askToGo()
	}
}

func (c *Conn) askToGo() {
	c.goAway(largest, http2.ErrCodeNo)
	c.FlushApart()
	c.idle.Reset(lingerTime / 2)
}

// endIfIdle is the function of the timer idle.
func (c *Conn) endIfIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	most := c.srv.options.IdleTime
	switch left := most - time.Since(c.idleSince); {
	case c.over:
	case c.retired:
		c.leave()
	case len(c.streams) > 0:
		c.idle.Reset(most)
	case left > 0:
		c.idle.Reset(left)
	default:
		c.Retire()
	}
}

// leave takes no more streams, and closes the connection when the last one has ended.
func (c *Conn) leave() {
	if c.leaving {
		return
	}
	c.leaving = true
	if c.greeted { // the settings are the first thing that a peer must hear
		c.goAway(c.taken, http2.ErrCodeNo)
	}
	c.closing = len(c.streams) == 0
	c.FlushApart()
}
