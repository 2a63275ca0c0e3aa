package peer

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"time"

	"github.com/hashicorp/raft"
)

// RaftStreams adapts a Port to raft.StreamLayer.
type RaftStreams struct{ *Port }

func (s RaftStreams) Accept() (net.Conn, error) {
	select {
	case c := <-s.raft:
		return c, nil
	case <-s.Stop:
		return nil, net.ErrClosed
	}
}

func (s RaftStreams) Close() error   { return nil } // the port outlives the transport
func (s RaftStreams) Addr() net.Addr { return s.Ln.Addr() }

// DialError is a failure to open a stream, as opposed to a failure of an open one.
type DialError struct{ error }

// Unwrap returns the cause.
func (e DialError) Unwrap() error { return e.error }

// Dial returns a spare stream to a member, or opens a new one. Any error is a DialError.
func (s RaftStreams) Dial(id raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	if c := s.takeSpare(string(id)); c != nil {
		return trackedConn{c, s.Port, string(id)}, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	c, err := s.Port.Dial(ctx, StreamRaft, string(id))
	if err != nil {
		return nil, DialError{err}
	}
	return trackedConn{c, s.Port, string(id)}, nil
}

// beginAppends is the first byte of a Raft stream that carries entries in Frames. raft's transport starts with
// a message type from 0 to 4 instead. The handshake is the same for both, so that a spare stream can serve as
// either.
const beginAppends = 'A'

// DialAppends opens a stream for entries, on which a request fails once it has made no progress for timeout.
func (s RaftStreams) DialAppends(id string, timeout time.Duration) (*Exchange, error) {
	return s.dialExchange(id, timeout, timeout, beginAppends)
}

// DialSnapshot opens a stream to raft's transport, on which a request fails once it has made no progress for stall.
func (s RaftStreams) DialSnapshot(id string, timeout, stall time.Duration) (*Exchange, error) {
	return s.dialExchange(id, timeout, stall)
}

// dialExchange opens a stream with notices, and then writes begin.
func (s RaftStreams) dialExchange(id string, timeout, stall time.Duration, begin ...byte) (*Exchange, error) {
	c, err := s.Dial(raft.ServerAddress(id), timeout)
	if err != nil {
		return nil, err
	}
	c.SetWriteDeadline(time.Now().Add(timeout))
	if _, err := c.Write(append(noticesPrefix(timeout/8), begin...)); err != nil {
		c.Close()
		return nil, err
	}
	return &Exchange{Conn: c, r: bufio.NewReaderSize(c, 256), limit: stall}, nil
}

// serveRaft reads the first bytes of a Raft stream, and passes it to ServeAppends or to raft's transport.
func (p *Port) serveRaft(from Caller, c net.Conn) {
	first := make([]byte, 1)
	_, err := io.ReadFull(c, first) // no deadline: a spare stream may be idle indefinitely
	var interval uint16
	if err == nil && first[0] == beginNotices {
		c.SetReadDeadline(time.Now().Add(p.Stall))
		if err = binary.Read(c, binary.BigEndian, &interval); err == nil {
			_, err = io.ReadFull(c, first)
		}
	}
	if err != nil {
		p.Release(c)
		return
	}
	var served net.Conn = trackedConn{c, p, from.ID}
	appends := first[0] == beginAppends
	if !appends {
		served = &unread{served, first}
	}
	stream := newServedStream(served, p.Stall)
	whileArriving(c, stream.arriving)
	if interval > 0 {
		p.spawn(func() {
			stream.sendNotices(time.Duration(interval)*time.Millisecond, func() bool { return p.isOpen(c) }, p.Stop)
		})
	}
	if appends {
		p.ServeAppends(from, stream)
		p.Release(c)
		return
	}
	select {
	case p.raft <- stream:
	case <-p.Stop:
		p.Release(c)
	}
}

func (p *Port) isOpen(c net.Conn) bool {
	p.Mu.Lock()
	defer p.Mu.Unlock()
	_, open := p.Conns[socketOf(c)]
	return open
}

// trackedConn releases its connection from the port when it is closed.
type trackedConn struct {
	net.Conn
	port *Port
	id   string // the peer's member ID
}

// Read reads from the connection, and drops the spare streams to the peer after a timeout. If the peer's host
// is gone, each of them would cost another timeout.
func (c trackedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.port.DropSpares(c.id)
	}
	return n, err
}

func (c trackedConn) Close() error {
	c.port.Release(c.Conn)
	return nil
}
