package memnet

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// Net connects named members by streams with latency. Like TCP connections, streams stall during a
// partition, resume when it heals, and are reset when a member crashes.
type Net struct {
	Mu        sync.Mutex
	Listeners map[string]*Listener // by address, which is the member's id
	cut       map[[2]string]bool   // by direction: from, to
	Latency   func() time.Duration // of one way; called under mu
	changed   chan struct{}        // closed at each change of cut
	conns     map[*Conn]bool
	// OnWrite, if set, decides the outcome of each write.
	OnWrite func(c *Conn) WriteFate
	// Delay, if set, returns a link's extra latency. It is called with mu held.
	Delay func(from, to string) time.Duration
	// Refuse, if set, reports whether a dial is refused. It is called with mu held.
	Refuse func(from, to string) bool
}

type WriteFate int

const (
	Delivered WriteFate = iota
	Lost                // it goes nowhere, and the stream breaks
	Last                // it arrives, and then the stream breaks
)

func New() *Net {
	return &Net{
		Listeners: map[string]*Listener{},
		cut:       map[[2]string]bool{},
		Latency:   func() time.Duration { return 100 * time.Microsecond },
		changed:   make(chan struct{}),
		conns:     map[*Conn]bool{},
	}
}

// Addr is the address of a member: HOST:PORT in form only.
func Addr(id string) string { return id + ":1" }

type Listener struct {
	net      *Net
	id       string
	address  string
	accepted chan net.Conn
	closed   chan struct{}
	once     sync.Once
}

func (n *Net) Listen(id string) *Listener { return n.ListenAt(id, Addr(id)) }

func (n *Net) ListenAt(id, address string) *Listener {
	l := &Listener{net: n, id: id, address: address, accepted: make(chan net.Conn, 64), closed: make(chan struct{})}
	n.Mu.Lock()
	n.Listeners[address] = l
	n.Mu.Unlock()
	return l
}

func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *Listener) Close() error {
	l.once.Do(func() {
		close(l.closed)
		l.net.Mu.Lock()
		if l.net.Listeners[l.address] == l {
			delete(l.net.Listeners, l.address)
		}
		l.net.Mu.Unlock()
		l.reset()
	})
	return nil
}

// reset ends what was connected and not accepted yet.
func (l *Listener) reset() {
	for {
		select {
		case c := <-l.accepted:
			c.Close()
		default:
			return
		}
	}
}

func (l *Listener) Addr() net.Addr { return Address(l.address) }

type Address string

func (a Address) Network() string { return "memory" }
func (a Address) String() string  { return string(a) }

func refusedBy(address string) error {
	return fmt.Errorf("connect to %s: %w", address, syscall.ECONNREFUSED)
}

// Dial connects a member to an address.
func (n *Net) Dial(ctx context.Context, from, address string) (net.Conn, error) {
	for {
		n.Mu.Lock()
		changed := n.changed
		l := n.Listeners[address]
		to := address[:len(address)-2]
		if l != nil {
			to = l.id
		}
		blocked := n.cut[[2]string{from, to}] || n.cut[[2]string{to, from}]
		rtt := 2 * n.Latency()
		if n.Refuse != nil && n.Refuse(from, to) {
			l = nil
		}
		n.Mu.Unlock()
		if blocked {
			select { // the SYN is sent again and again
			case <-changed:
				continue
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		select {
		case <-time.After(rtt):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if l == nil {
			return nil, refusedBy(address)
		}
		out, in := newSimPipe(n, from, to), newSimPipe(n, to, from)
		a := &Conn{net: n, r: in, w: out, Local: from, Remote: to, Dialled: true}
		b := &Conn{net: n, r: out, w: in, Local: to, Remote: from}
		a.other, b.other = b, a
		n.Mu.Lock()
		n.conns[a], n.conns[b] = true, true
		n.Mu.Unlock()
		select {
		case l.accepted <- b:
			select {
			case <-l.closed:
				l.reset() // it may have closed just before
			default:
			}
			return a, nil
		case <-l.closed:
			return nil, refusedBy(address)
		}
	}
}

// Set cuts or heals links; f decides for each direction between two members.
func (n *Net) Set(members []string, f func(from, to string) bool) {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	for _, a := range members {
		for _, b := range members {
			if a != b {
				n.cut[[2]string{a, b}] = f(a, b)
			}
		}
	}
	close(n.changed)
	n.changed = make(chan struct{})
	for c := range n.conns {
		c.r.kick()
	}
}

// Crash resets every stream of a member.
func (n *Net) Crash(id string) {
	n.Mu.Lock()
	var conns []*Conn
	for c := range n.conns {
		if c.Local == id {
			conns = append(conns, c)
		}
	}
	n.Mu.Unlock()
	for _, c := range conns {
		c.Close()
	}
}

// Reset closes the non-Raft streams that one member has opened to another.
func (n *Net) Reset(from, to string) {
	n.Mu.Lock()
	var conns []*Conn
	for c := range n.conns { // 'P': see package peer
		if c.Local == from && c.Remote == to && c.Dialled && c.Kind == 'P' {
			conns = append(conns, c)
		}
	}
	n.Mu.Unlock()
	for _, c := range conns {
		c.Close()
	}
}

func (n *Net) isCut(from, to string) bool {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	return n.cut[[2]string{from, to}]
}

// simPipe is one direction of a stream.
type simPipe struct {
	net      *Net
	from, to string

	mu     sync.Mutex
	chunks []simChunk
	closed bool
	wake   chan struct{} // closed at each change
}

type simChunk struct {
	due  time.Time
	data []byte
}

func newSimPipe(n *Net, from, to string) *simPipe {
	return &simPipe{net: n, from: from, to: to, wake: make(chan struct{})}
}

func (p *simPipe) kick() {
	p.mu.Lock()
	p.kickLocked()
	p.mu.Unlock()
}

func (p *simPipe) kickLocked() {
	close(p.wake)
	p.wake = make(chan struct{})
}

type Conn struct {
	net           *Net
	r, w          *simPipe
	other         *Conn
	Local, Remote string
	Dialled       bool
	Kind          byte // the first byte that was written, if it was dialled; under net.mu

	mu            sync.Mutex
	deadline      time.Time
	deadlineMoved chan struct{}
	closed        bool
}

func (c *Conn) Read(b []byte) (int, error) {
	for {
		c.mu.Lock()
		deadline, closed := c.deadline, c.closed
		if c.deadlineMoved == nil {
			c.deadlineMoved = make(chan struct{})
		}
		moved := c.deadlineMoved
		c.mu.Unlock()
		if closed {
			return 0, net.ErrClosed
		}
		now := time.Now()
		if !deadline.IsZero() && !now.Before(deadline) {
			return 0, os.ErrDeadlineExceeded
		}
		blocked := c.net.isCut(c.r.from, c.r.to)
		c.r.mu.Lock()
		wake := c.r.wake
		var due <-chan time.Time
		if !blocked {
			if len(c.r.chunks) > 0 {
				first := &c.r.chunks[0]
				if !first.due.After(now) {
					n := copy(b, first.data)
					if first.data = first.data[n:]; len(first.data) == 0 {
						c.r.chunks = c.r.chunks[1:]
					}
					c.r.mu.Unlock()
					return n, nil
				}
				due = time.After(first.due.Sub(now))
			} else if c.r.closed {
				c.r.mu.Unlock()
				return 0, io.EOF
			}
		}
		c.r.mu.Unlock()
		var late <-chan time.Time
		if !deadline.IsZero() {
			late = time.After(deadline.Sub(now))
		}
		select {
		case <-wake:
		case <-due:
		case <-late:
		case <-moved:
		}
	}
}

func (c *Conn) Write(b []byte) (int, error) {
	c.mu.Lock()
	closed := c.closed
	c.mu.Unlock()
	if closed {
		return 0, net.ErrClosed
	}
	c.net.Mu.Lock()
	latency, onWrite := c.net.Latency(), c.net.OnWrite
	if c.net.Delay != nil {
		latency += c.net.Delay(c.Local, c.Remote)
	}
	if c.Kind == 0 {
		c.Kind = b[0]
	}
	c.net.Mu.Unlock()
	if onWrite != nil {
		switch onWrite(c) {
		case Lost:
			c.Close()
			return 0, errors.New("broken pipe")
		case Last:
			defer c.Close() // the bytes are in the pipe, which is read to its end
		}
	}
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	if c.w.closed {
		return 0, errors.New("broken pipe")
	}
	due := time.Now().Add(latency)
	if n := len(c.w.chunks); n > 0 && c.w.chunks[n-1].due.After(due) {
		due = c.w.chunks[n-1].due // in order
	}
	c.w.chunks = append(c.w.chunks, simChunk{due, append([]byte(nil), b...)})
	c.w.kickLocked()
	return len(b), nil
}

func (c *Conn) Close() error {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil
	}
	c.closed = true
	c.moveLocked()
	c.mu.Unlock()
	for _, p := range []*simPipe{c.r, c.w} {
		p.mu.Lock()
		p.closed = true
		p.kickLocked()
		p.mu.Unlock()
	}
	c.net.Mu.Lock()
	delete(c.net.conns, c)
	c.net.Mu.Unlock()
	return nil
}

func (c *Conn) moveLocked() {
	if c.deadlineMoved != nil {
		close(c.deadlineMoved)
		c.deadlineMoved = nil
	}
}

func (c *Conn) SetDeadline(t time.Time) error {
	c.mu.Lock()
	c.deadline = t
	c.moveLocked()
	c.mu.Unlock()
	return nil
}

func (c *Conn) SetReadDeadline(t time.Time) error  { return c.SetDeadline(t) }
func (c *Conn) SetWriteDeadline(t time.Time) error { return nil }
func (c *Conn) LocalAddr() net.Addr                { return Address(Addr(c.Local)) }
func (c *Conn) RemoteAddr() net.Addr               { return Address(Addr(c.Remote)) }

// Flood holds idle connections to an address, reopening closed ones. It blocks until the context is
// done.
func (n *Net) Flood(ctx context.Context, from, address string, connections int) (wait func()) {
	var wg sync.WaitGroup
	for i := range connections {
		rnd := rand.New(rand.NewPCG(1, uint64(i)))
		wg.Go(func() {
			for ctx.Err() == nil {
				if c, err := n.Dial(ctx, from, address); err == nil {
					stop := context.AfterFunc(ctx, func() { c.Close() })
					io.Copy(io.Discard, c) // until the other side closes it
					stop()
					c.Close()
				}
				select {
				case <-time.After(time.Duration(rnd.IntN(int(100 * time.Millisecond)))): // virtual
				case <-ctx.Done():
				}
			}
		})
	}
	return wg.Wait
}
