package httpapi

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"
)

// openVirtualDoor is openDoor for a synctest bubble, in which a busy machine cannot make a short
// timeout expire. Its connections are unbuffered, and never take the fast path, which requires TCP.
func openVirtualDoor(t testing.TB, node *soloNode, cfg Config) *door {
	t.Helper()
	t.Cleanup(func() { time.Sleep(time.Second) }) // net/http sleeps before it closes a connection with unread input
	l := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
	return serveDoor(t, l, l.dial, node, cfg)
}

// pipeListener accepts net.Pipe connections, which buffer nothing.
type pipeListener struct {
	conns   chan net.Conn
	closed  chan struct{}
	closing sync.Once
}

func (l *pipeListener) dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	select {
	case l.conns <- server:
		return client, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.closing.Do(func() { close(l.closed) })
	return nil
}

func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }
