package trivettest

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"

	"trivet/internal/testing/pipenet"
	"trivet/internal/testing/testports"
)

// network controls reachability. Members dial each other and accept clients through it, and each of those
// connections consults it on every read and write.
type network struct {
	state atomic.Pointer[reach]
	// memory carries the connections. It is nil if sockets are used.
	memory *pipenet.Network

	mu sync.Mutex // serializes changes and guards peerPorts
	// peerPorts holds each member's current peer listener address.
	peerPorts []string
}

// reach is an immutable snapshot of the network's pauses and partitions. over is closed when it is replaced.
type reach struct {
	paused []bool
	cut    [][]bool
	over   chan struct{}
}

func newReach(n int) reach {
	r := reach{paused: make([]bool, n), cut: make([][]bool, n)}
	for i := range r.cut {
		r.cut[i] = make([]bool, n)
	}
	return r
}

func newNetwork(n int, inMemory bool) *network {
	s := &network{peerPorts: make([]string, n)}
	if inMemory {
		s.memory = new(pipenet.Network)
	}
	first := newReach(n)
	first.over = make(chan struct{})
	s.state.Store(&first)
	return s
}

// change applies f to a copy of the current state and publishes the result.
func (n *network) change(f func(*reach)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	old := n.state.Load()
	next := newReach(len(old.paused))
	copy(next.paused, old.paused)
	for i := range next.cut {
		copy(next.cut[i], old.cut[i])
	}
	f(&next)
	next.over = make(chan struct{})
	n.state.Store(&next)
	close(old.over)
}

// outside is the member number that stands for clients.
const outside = -1

// stalled returns nil if traffic flows between a and b, and otherwise a channel that is closed when that may
// have changed.
func (n *network) stalled(a, b int) <-chan struct{} {
	s := n.state.Load()
	switch {
	case a != outside && s.paused[a], b != outside && s.paused[b]:
	case a != outside && b != outside && s.cut[a][b]:
	default:
		return nil
	}
	return s.over
}

// peerName returns a member's advertised peer address.
func peerName(i int) string { return fmt.Sprintf("n%d.trivettest:1", i+1) }

// listen listens on HOST:PORT, in memory or over TCP.
func (n *network) listen(address string) (net.Listener, error) {
	if n.memory != nil {
		return n.memory.Listen(address)
	}
	return net.Listen("tcp", address)
}

// connect dials an address, in memory or over TCP.
func (n *network) connect(ctx context.Context, address string) (net.Conn, error) {
	if n.memory != nil {
		return n.memory.Dial(ctx, address)
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", address)
}

// listenAPI opens a member's first API listener. If possible, it reserves the TCP port until release is called,
// so that the kernel does not assign it to another socket while the member is down.
func (n *network) listenAPI(i int) (l net.Listener, release func(), err error) {
	address := "127.0.0.1:0" // the fallback if no port can be reserved
	if n.memory != nil {
		address = fmt.Sprintf("n%d.trivettest:7071", i+1)
	} else if port, release, err := testports.Reserve(); err == nil {
		if l, err := n.listen(fmt.Sprint("127.0.0.1:", port)); err == nil {
			return l, release, nil
		}
		release()
	}
	l, err = n.listen(address)
	return l, func() {}, err
}

// listenPeer opens a member's peer listener and records its address.
func (n *network) listenPeer(i int) (net.Listener, error) {
	address := "127.0.0.1:0"
	if n.memory != nil {
		address = peerName(i)
	}
	l, err := n.listen(address)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.peerPorts[i] = l.Addr().String()
	return l, nil
}

// dial connects one member to another. While they are partitioned or either is paused, it blocks as if packets
// were being dropped.
func (n *network) dial(ctx context.Context, from int, name string) (net.Conn, error) {
	to := -1
	for i := range n.peerPorts {
		if peerName(i) == name {
			to = i
		}
	}
	if to < 0 {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: fmt.Errorf("%s is not a member's address", name)}
	}
	for {
		over := n.stalled(from, to)
		if over == nil {
			break
		}
		select {
		case <-over:
		case <-ctx.Done():
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: ctx.Err()}
		}
	}
	n.mu.Lock()
	address := n.peerPorts[to]
	n.mu.Unlock()
	if address == "" {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED} // it has not started yet
	}
	nc, err := n.connect(ctx, address)
	if err != nil {
		return nil, err
	}
	// Wrapping one end stalls both directions.
	return newConn(nc, func() <-chan struct{} { return n.stalled(from, to) }), nil
}

// listener accepts client connections, which stall while the member is paused.
type listener struct {
	net.Listener
	net *network
	i   int
}

func (l *listener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return newConn(nc, func() <-chan struct{} { return l.net.stalled(outside, l.i) }), nil
}
