package pipenet

import (
	"context"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// Network connects dialers with listeners by their addresses. The zero value has no listeners.
type Network struct {
	mu        sync.Mutex
	listeners map[string]*Listener
}

// backlog is the number of unaccepted connections at which dials block.
const backlog = 128

// Listen fails if the address is in use.
func (m *Network) Listen(address string) (net.Listener, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.listeners[address] != nil {
		return nil, &net.OpError{Op: "listen", Net: "memory", Addr: memoryAddr(address), Err: syscall.EADDRINUSE}
	}
	l := &Listener{of: m, address: memoryAddr(address), unaccepted: make(chan net.Conn, backlog), closed: make(chan struct{})}
	if m.listeners == nil {
		m.listeners = map[string]*Listener{}
	}
	m.listeners[address] = l
	return l, nil
}

// Dial is refused if nothing listens on the address.
func (m *Network) Dial(ctx context.Context, address string) (net.Conn, error) {
	m.mu.Lock()
	l := m.listeners[address]
	m.mu.Unlock()
	refused := &net.OpError{Op: "dial", Net: "memory", Addr: memoryAddr(address), Err: syscall.ECONNREFUSED}
	if l == nil {
		return nil, refused
	}
	here, there := newPipe(memoryAddr("client"), l.address)
	select {
	case l.unaccepted <- there:
	case <-l.closed:
		return nil, refused
	case <-ctx.Done():
		return nil, &net.OpError{Op: "dial", Net: "memory", Addr: memoryAddr(address), Err: ctx.Err()}
	}
	select {
	case <-l.closed: // the listener closed concurrently
		l.drop()
	default:
	}
	return here, nil
}

type memoryAddr string

// Network implements net.Addr.
func (memoryAddr) Network() string  { return "memory" }
func (a memoryAddr) String() string { return string(a) }

// Listener accepts the connections to one address of a Network.
type Listener struct {
	of         *Network
	address    memoryAddr
	unaccepted chan net.Conn
	closed     chan struct{}
	closing    sync.Once
}

// Listen returns a listener on a network of its own, which only its DialContext reaches.
func Listen() *Listener {
	l, _ := new(Network).Listen("localhost:0") // the address is free
	return l.(*Listener)
}

// DialContext connects to l. It ignores the network and the address, so that it can replace a dialer.
func (l *Listener) DialContext(ctx context.Context, _, _ string) (net.Conn, error) {
	return l.of.Dial(ctx, string(l.address))
}

func (l *Listener) Addr() net.Addr { return l.address }

func (l *Listener) Accept() (net.Conn, error) {
	select {
	case <-l.closed:
		return nil, net.ErrClosed
	default:
	}
	select {
	case nc := <-l.unaccepted:
		return nc, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *Listener) Close() error {
	l.closing.Do(func() {
		l.of.mu.Lock()
		delete(l.of.listeners, string(l.address))
		l.of.mu.Unlock()
		close(l.closed)
		l.drop()
	})
	return nil
}

// drop closes the connections that have not been accepted.
func (l *Listener) drop() {
	for {
		select {
		case nc := <-l.unaccepted:
			_ = nc.Close()
		default:
			return
		}
	}
}

// halfBytes is the buffer size in each direction. As with a socket, writes block when it is full.
const halfBytes = 256 << 10

// half is one direction of a pipe.
type half struct {
	mu sync.Mutex
	// changed is broadcast when a field below changes or a deadline passes.
	changed sync.Cond
	data    []byte
	// ended is set when the writer closes; the reader gets io.EOF after data. gone is set when the reader
	// closes.
	ended, gone         bool
	reading, writing    time.Time // the read and write deadlines
	readWake, writeWake *time.Timer
}

func newHalf() *half {
	h := &half{}
	h.changed.L = &h.mu
	return h
}

func passed(deadline time.Time) bool { return !deadline.IsZero() && !time.Now().Before(deadline) }

func (h *half) read(p []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for {
		switch {
		case h.gone:
			return 0, net.ErrClosed
		case passed(h.reading):
			return 0, os.ErrDeadlineExceeded
		case len(h.data) > 0 || len(p) == 0:
			n := copy(p, h.data)
			if h.data = h.data[n:]; len(h.data) == 0 {
				h.data = nil
			}
			h.changed.Broadcast()
			return n, nil
		case h.ended:
			return 0, io.EOF
		}
		h.changed.Wait()
	}
}

func (h *half) write(p []byte) (n int, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for {
		switch {
		case h.ended:
			return n, net.ErrClosed
		case h.gone:
			return n, &net.OpError{Op: "write", Net: "memory", Err: syscall.EPIPE}
		case passed(h.writing):
			return n, os.ErrDeadlineExceeded
		case len(p) == 0:
			return n, nil
		case len(h.data) < halfBytes:
			some := min(len(p), halfBytes-len(h.data))
			h.data = append(h.data, p[:some]...)
			p, n = p[some:], n+some
			h.changed.Broadcast()
			continue
		}
		h.changed.Wait()
	}
}

// set runs f under the lock and wakes all waiters.
func (h *half) set(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
	h.changed.Broadcast()
}

// due sets a read or write deadline, and wakes the waiters when it passes.
func (h *half) due(deadline *time.Time, wake **time.Timer, t time.Time) {
	h.set(func() {
		*deadline = t
		if *wake != nil {
			(*wake).Stop()
			*wake = nil
		}
		if left := time.Until(t); !t.IsZero() && left > 0 {
			*wake = time.AfterFunc(left, func() { h.set(func() {}) })
		}
	})
}

// pipe is one end of a connection in memory.
type pipe struct {
	in, out       *half
	local, remote memoryAddr
}

func newPipe(a, b memoryAddr) (_, _ *pipe) {
	to, fro := newHalf(), newHalf()
	return &pipe{in: fro, out: to, local: a, remote: b}, &pipe{in: to, out: fro, local: b, remote: a}
}

func (p *pipe) Read(b []byte) (int, error)  { return p.in.read(b) }
func (p *pipe) Write(b []byte) (int, error) { return p.out.write(b) }
func (p *pipe) LocalAddr() net.Addr         { return p.local }
func (p *pipe) RemoteAddr() net.Addr        { return p.remote }

// Close closes both directions. The peer can still read buffered data, followed by io.EOF.
func (p *pipe) Close() error {
	_ = p.SetDeadline(time.Time{}) // stops the timers
	p.in.set(func() { p.in.gone, p.in.data = true, nil })
	return p.CloseWrite()
}

// CloseWrite closes the sending direction.
func (p *pipe) CloseWrite() error {
	p.out.set(func() { p.out.ended = true })
	return nil
}

func (p *pipe) SetDeadline(t time.Time) error {
	_ = p.SetReadDeadline(t)
	return p.SetWriteDeadline(t)
}

func (p *pipe) SetReadDeadline(t time.Time) error {
	p.in.due(&p.in.reading, &p.in.readWake, t)
	return nil
}

func (p *pipe) SetWriteDeadline(t time.Time) error {
	p.out.due(&p.out.writing, &p.out.writeWake, t)
	return nil
}
