// Package tlsconn provides TLS connections with batched I/O, explains TLS errors, and decides where a token needs TLS.
//
// crypto/tls writes each record of up to 16 KiB separately, costing a system call and a wakeup of the peer. A
// Conn coalesces the records of a message into few writes, and reads ahead.
package tlsconn

import (
	"crypto/tls"
	"net"
	"sync"

	"trivet/internal/bufpool"
)

const (
	// maxRecord is the maximum payload of a TLS record.
	maxRecord = 16 << 10
	// minRead is the read-ahead size after one read that filled its buffer, and maxRead after several in a row.
	minRead, maxRead = 4 << 10, 64 << 10
	// maxHeld limits the buffer in which the records of a message are collected.
	maxHeld = 128 << 10
)

var buffers bufpool.Buffers

// Conn is a TLS connection. It is safe for concurrent use.
type Conn struct {
	*tls.Conn
	below below
}

// Client returns the client side of a TLS connection over c; see tls.Client.
func Client(c net.Conn, config *tls.Config) *Conn {
	conn := &Conn{below: below{Conn: c}}
	conn.Conn = tls.Client(&conn.below, config)
	return conn
}

// Server returns the server side of a TLS connection over c; see tls.Server.
func Server(c net.Conn, config *tls.Config) *Conn {
	conn := &Conn{below: below{Conn: c}}
	conn.Conn = tls.Server(&conn.below, config)
	return conn
}

// Below returns the connection that was given to Client or Server.
func (c *Conn) Below() net.Conn { return c.below.Conn }

func (c *Conn) Write(message []byte) (int, error) {
	if len(message) <= maxRecord {
		return c.Conn.Write(message)
	}
	return c.WriteParts(message)
}

// WriteParts writes the concatenation of parts, and coalesces its TLS records into few writes.
func (c *Conn) WriteParts(parts ...[]byte) (written int, err error) {
	if err := c.Handshake(); err != nil { // before hold, because the handshake's records must not be buffered
		return 0, err
	}
	size := 0
	for _, part := range parts {
		size += len(part)
	}
	c.below.hold(min(size+size/64+1<<10, maxHeld)) // each record adds a few dozen bytes
	for _, part := range parts {
		n := 0
		if len(part) > 0 && err == nil {
			n, err = c.Conn.Write(part)
		}
		written += n
	}
	if flushed := c.below.unhold(); err == nil {
		err = flushed
	}
	return written, err
}

// below is the transport under crypto/tls. It adds read-ahead and write coalescing.
type below struct {
	net.Conn

	// These belong to Read, which crypto/tls serializes. more is set if the last read filled its buffer, and
	// long if reads keep doing so. in is the read-ahead buffer and left its unconsumed part; both are nil when
	// it is empty.
	more, long bool
	in         *bufpool.Buffer
	left       []byte
	// plain holds the bytes read if the connection starts like HTTP. notPlain is set if it does not.
	plain    []byte
	notPlain bool

	// mu orders writes, because crypto/tls may write alerts concurrently with messages.
	mu      sync.Mutex
	holders int // number of messages being written; while it is not 0, records are buffered in held
	held    *bufpool.Buffer
	used    int // bytes of held in use
}

// NetConn returns the underlying connection, like tls.Conn.NetConn.
func (b *below) NetConn() net.Conn { return b.Conn }

func (b *below) Read(p []byte) (int, error) {
	n, err := b.read(p)
	if !b.notPlain {
		b.keepPlain(p[:n])
	}
	return n, err
}

func (b *below) read(p []byte) (int, error) {
	if len(b.left) == 0 {
		size := minRead
		if b.long {
			size = maxRead
		}
		if !b.more || len(p) >= size {
			n, err := b.Conn.Read(p)
			b.long = b.more && n == len(p)
			b.more = n == len(p)
			return n, err
		}
		b.in = buffers.Get(size)
		n, err := b.Conn.Read(b.in.B)
		if n == 0 {
			b.release()
			return 0, err
		}
		// Ignore err: the next read will return it again.
		b.left = b.in.B[:n]
		b.more = n == size
		b.long = b.more
	}
	n := copy(p, b.left)
	if b.left = b.left[n:]; len(b.left) == 0 {
		b.release()
	}
	return n, nil
}

// release returns the read-ahead buffer to the pool. An idle connection holds none, unless its last read
// exactly filled a buffer.
func (b *below) release() {
	buffers.Put(b.in)
	b.in, b.left = nil, nil
}

func (b *below) Write(record []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.holders == 0 {
		return b.Conn.Write(record)
	}
	if b.used+len(record) > len(b.held.B) {
		if err := b.flush(); err != nil {
			return 0, err
		}
	}
	if len(record) > len(b.held.B) {
		return b.Conn.Write(record)
	}
	b.used += copy(b.held.B[b.used:], record)
	return len(record), nil
}

func (b *below) hold(size int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.holders++; b.held == nil {
		b.held = buffers.Get(size)
	}
}

func (b *below) unhold() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	err := b.flush()
	if b.holders--; b.holders == 0 {
		buffers.Put(b.held)
		b.held = nil
	}
	return err
}

func (b *below) flush() error {
	if b.used == 0 {
		return nil
	}
	_, err := b.Conn.Write(b.held.B[:b.used])
	b.used = 0
	return err
}
