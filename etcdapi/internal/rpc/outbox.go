package rpc

import (
	"encoding/binary"
	"net"
	"runtime"
	"sync"
	"time"

	"golang.org/x/net/http2"

	"trivet/internal/bufpool"
)

const (
	// frameBytes is the most data in a frame: what every peer takes.
	frameBytes = 16 << 10
	// unsentBytes is about how many bytes wait to be written before whoever has more waits too.
	unsentBytes = 1 << 20
	// writeTime is how long the peer may take none of what is written. Its deadline is set a little further, so that it need not be
	// set for each write.
	writeTime = time.Minute
	// lingerTime is how long the peer has to close a connection that the server ends.
	lingerTime = time.Second
)

// outbox is what a connection sends. Frames are added under its lock, and written by whoever added some while nobody writes, together with
// those that others add meanwhile.
type outbox struct {
	nc net.Conn

	mu sync.Mutex
	// turn has the streams that wait to send although their own callers would take more.
	turn map[*stream]struct{}
	// unsent is to be written. spare is an empty one with the room that a written one had.
	unsent, spare unsent
	writing       bool
	// err is why nothing can be sent any more.
	err error
	// closing ends the connection once everything is written.
	closing bool
	// window is how many bytes of data the peer takes on the connection, initial on a new stream.
	window, initial int64
	writeBy         time.Time
	pings           pings
}

// frame adds a frame. mu must be held.
func (o *outbox) frame(kind http2.FrameType, flags http2.Flags, id uint32, payload []byte) {
	o.frameHead(len(payload), kind, flags, id)
	o.unsent.add(payload)
}

func (o *outbox) frameHead(size int, kind http2.FrameType, flags http2.Flags, id uint32) {
	head := [9]byte{byte(size >> 16), byte(size >> 8), byte(size), byte(kind), byte(flags)}
	binary.BigEndian.PutUint32(head[5:], id)
	o.unsent.add(head[:])
}

// windowUpdate allows the peer to send more; id is 0 for the connection. mu must be held.
func (o *outbox) windowUpdate(id, more uint32) {
	var payload [4]byte
	binary.BigEndian.PutUint32(payload[:], more)
	o.frame(http2.FrameWindowUpdate, 0, id, payload[:])
}

// flush writes what was added, unless somebody does already. mu must be held, and is while nothing is written.
func (o *outbox) flush() {
	if o.writing || o.unsent.bytes == 0 && !o.closing {
		return
	}
	o.writing = true
	// Calls that end at the same time add their answers to this write.
	o.mu.Unlock()
	runtime.Gosched()
	o.mu.Lock()
	for o.unsent.bytes > 0 && o.err == nil {
		now := o.unsent
		o.unsent, o.spare = o.spare, unsent{}
		o.mu.Unlock()
		err := o.write(now.blocks)
		now.release()
		o.mu.Lock()
		o.spare = now
		if err != nil && o.err == nil {
			o.err = err
			o.nc.Close() // wakes the reader, which ends the connection
		}
		o.passTurn()
	}
	o.writing = false
	if o.closing && o.err == nil {
		o.closing = false
		// The peer closes the connection now. If the server did, what the peer still sends would be answered with a reset, by which the last
		// answers may be lost.
		_ = o.nc.SetReadDeadline(time.Now().Add(lingerTime))
	}
}

// write writes blocks. Only the one who flushes calls it.
func (o *outbox) write(blocks []*bufpool.Buffer) error {
	for _, block := range blocks {
		if now := time.Now(); o.writeBy.Sub(now) < writeTime {
			o.writeBy = now.Add(writeTime * 5 / 4)
			_ = o.nc.SetWriteDeadline(o.writeBy)
		}
		if _, err := o.nc.Write(block.B); err != nil {
			return err
		}
	}
	return nil
}

// flushApart is flush for the reader, which must not wait for the peer: that may wait for the reader.
func (o *outbox) flushApart() {
	if o.writing || o.unsent.bytes == 0 && !o.closing {
		return
	}
	go func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.flush()
	}()
}

// message is one of gRPC that is sent: a flag, its length, and its parts in order.
type message struct {
	prefix [5]byte
	parts  [][]byte
	left   int // with what is left of the prefix
	head   int // bytes of the prefix that were sent
}

func newMessage(parts ...[]byte) *message {
	m := &message{parts: parts}
	for _, p := range parts {
		m.left += len(p)
	}
	binary.BigEndian.PutUint32(m.prefix[1:], uint32(m.left))
	m.left += len(m.prefix)
	return m
}

// moveTo adds the next n bytes to what is sent.
func (m *message) moveTo(u *unsent, n int) {
	m.left -= n
	head := min(n, len(m.prefix)-m.head)
	u.add(m.prefix[m.head : m.head+head])
	m.head += head
	for n -= head; n > 0; {
		part := m.parts[0]
		if len(part) > n {
			u.add(part[:n])
			m.parts[0] = part[n:]
			return
		}
		u.add(part)
		m.parts = m.parts[1:]
		n -= len(part)
	}
}

// data sends a message on a stream, and waits while the peer takes no more. It returns false if the stream has ended. mu must be
// held, and is not while it waits.
func (o *outbox) data(s *stream, m *message) bool {
	defer func() { s.waiting = time.Time{} }()
	for m.left > 0 {
		n := min(int64(m.left), frameBytes, o.window, s.window)
		for (n <= 0 || o.unsent.bytes > unsentBytes) && o.err == nil && !s.ended {
			if n <= 0 {
				o.pings.urgent = true
				o.releasePing()
			}
			o.flush() // without mu for a while
			if n = min(int64(m.left), frameBytes, o.window, s.window); n > 0 && o.unsent.bytes <= unsentBytes || o.err != nil || s.ended {
				break
			}
			o.await(s)
			n = min(int64(m.left), frameBytes, o.window, s.window)
		}
		if o.err != nil || s.ended {
			return false
		}
		s.waiting = time.Time{}
		o.window -= n
		s.window -= n
		o.frameHead(int(n), http2.FrameData, 0, s.id)
		m.moveTo(&o.unsent, int(n))
	}
	return true
}

// await waits until the stream may send more, or has ended. mu must be held, and is not while it waits.
func (o *outbox) await(s *stream) {
	if s.waiting.IsZero() {
		s.waiting = time.Now()
	}
	if s.grown == nil {
		s.grown = make(chan struct{}, 1)
	}
	if s.window > 0 { // otherwise only its own window helps
		o.turn[s] = struct{}{}
	}
	o.mu.Unlock()
	<-s.grown
	o.mu.Lock()
	delete(o.turn, s)
}

// passTurn wakes those who wait for the connection, if it takes more. mu must be held.
func (o *outbox) passTurn() {
	if o.window <= 0 || o.unsent.bytes > unsentBytes {
		return
	}
	for s := range o.turn {
		s.grow()
	}
}
