package peer

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
)

// MaxFrame is the maximum message size. A frame is a 4-byte big-endian length and a protobuf
// message.
const MaxFrame = 64 << 20

// Frames reads and writes length-prefixed messages on a connection. It is not safe for concurrent use.
type Frames struct {
	conn     net.Conn
	r        *bufio.Reader
	buf      []byte
	arriving func() // see onArriving; may be nil
}

// NewFrames wraps a connection, which must have no other reader.
func NewFrames(c net.Conn) *Frames { return &Frames{conn: c, r: bufio.NewReaderSize(c, 64<<10)} }

// onArriving sets a function that Read calls whenever part of a frame has arrived and more is to come.
func (f *Frames) onArriving(arriving func()) {
	f.arriving = arriving
	whileArriving(f.conn, arriving)
}

// Write sends a message with a single write to the connection.
func (f *Frames) Write(m frameMessage) error {
	frame, err := encodeFrame(f.buf, m)
	if err == nil {
		_, err = f.conn.Write(frame)
	}
	f.buf = keepSmall(frame)
	return err
}

// Read decodes the next frame into m, which must be empty. The decoded message shares no memory with the read
// buffer.
func (f *Frames) Read(m vtMessage) error {
	frame, err := f.readFrame(f.buf)
	if err == nil {
		err = m.UnmarshalVT(frame)
	}
	f.buf = keepSmall(frame)
	return err
}

// frameMessage is a message that can be encoded into a frame.
type frameMessage interface {
	SizeVT() int
	MarshalToSizedBufferVT([]byte) (int, error)
}

// encodeFrame encodes a message as a frame, reusing buf if it is large enough.
func encodeFrame(buf []byte, m frameMessage) ([]byte, error) {
	n := m.SizeVT()
	if n > MaxFrame {
		return buf, fmt.Errorf("a frame of %d bytes is too large", n)
	}
	buf = slices.Grow(buf[:0], 4+n)[:4+n]
	binary.BigEndian.PutUint32(buf, uint32(n))
	_, err := m.MarshalToSizedBufferVT(buf[4:])
	return buf, err
}

// readFrame reads the next frame into buf, growing it as needed.
func (f *Frames) readFrame(buf []byte) ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(f.r, head[:]); err != nil {
		return buf, err
	}
	n := int(binary.BigEndian.Uint32(head[:]))
	if n > MaxFrame {
		return buf, fmt.Errorf("a frame of %d bytes is too large", n)
	}
	// Beyond 1 MiB, grow the buffer only as bytes arrive, so that a false length cannot force a large
	// allocation.
	if cap(buf) < n {
		buf = make([]byte, min(n, 1<<20))
	}
	buf = buf[:min(n, cap(buf))]
	for got := 0; got < n; {
		if got == len(buf) {
			buf = append(buf, make([]byte, min(n-got, got))...)
		}
		m, err := f.r.Read(buf[got:])
		if got += m; got == n {
			break
		}
		if err != nil {
			return buf, fmt.Errorf("after %d bytes of a frame of %d: %w", got, n, err)
		}
		if f.arriving != nil {
			f.arriving()
		}
	}
	return buf, nil
}

// keepSmall drops a buffer that has grown beyond 1 MiB.
func keepSmall(buf []byte) []byte {
	if cap(buf) > 1<<20 {
		return nil
	}
	return buf
}
