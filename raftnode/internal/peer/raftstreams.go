package peer

import (
	"context"
	"io"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// RaftStreams is the part of the port that raft's transport sees.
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

// Dial returns a spare stream to a member, or opens one. Its errors are DialErrors.
func (s RaftStreams) Dial(id raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	if c := s.takeSpare(string(id)); c != nil {
		return trackedConn{c, s.Port}, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	c, err := s.Port.Dial(ctx, StreamRaft, string(id))
	if err != nil {
		return nil, DialError{err}
	}
	return trackedConn{c, s.Port}, nil
}

// beginAppends is the first byte of a stream of raft's that carries entries in Frames. raft's transport begins with the type of
// a message, 0 to 4. The handshake does not tell the two apart, so that a spare stream can become either.
const beginAppends = 'A'

// DialAppends opens a stream for entries. If frames is set, its other end is Port.ServeAppends; otherwise raft's transport.
func (s RaftStreams) DialAppends(id string, timeout time.Duration) (c net.Conn, frames bool, err error) {
	if c, err = s.Dial(raft.ServerAddress(id), timeout); err != nil {
		return nil, false, err
	}
	s.Mu.Lock()
	frames = s.Conns[socketOf(c.(trackedConn).Conn)].appendFrames
	s.Mu.Unlock()
	if frames {
		c.SetWriteDeadline(time.Now().Add(timeout))
		if _, err := c.Write([]byte{beginAppends}); err != nil {
			c.Close()
			return nil, false, err
		}
	}
	return c, frames, nil
}

// serveRaft passes a stream of raft's on, once its first byte says to whom.
func (p *Port) serveRaft(from Caller, c net.Conn) {
	first := make([]byte, 1)
	switch _, err := io.ReadFull(c, first); {
	case err != nil:
	case first[0] == beginAppends && p.ServeAppends != nil:
		p.ServeAppends(from, c)
	default:
		select {
		case p.raft <- &unread{trackedConn{c, p}, first}:
			return
		case <-p.Stop:
		}
	}
	p.Release(c)
}

// trackedConn tells the port when raft's transport closes it.
type trackedConn struct {
	net.Conn
	port *Port
}

func (c trackedConn) Close() error {
	c.port.Release(c.Conn)
	return nil
}
