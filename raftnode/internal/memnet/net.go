package memnet

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
	"time"
)

// Net connects named members by streams with latency. Like TCP connections, streams stall during a
// partition, resume when it heals, and are reset when a member crashes.
type Net struct {
	Mu        sync.Mutex
	Listeners map[string]*Listener // by address
	cut       map[[2]string]bool   // partitioned links, by {from, to}
	Latency   func() time.Duration // one-way; called with Mu held
	changed   chan struct{}        // closed and replaced when a link changes
	conns     map[*Conn]bool
	// OnWrite, if set, decides the outcome of each write.
	OnWrite func(c *Conn) WriteFate
	// Delay, if set, returns a link's extra latency. It is called with Mu held.
	Delay func(from, to string) time.Duration
	// Refuse, if set, reports whether a dial is refused. It is called with Mu held.
	Refuse func(from, to string) bool
	// Window, if not 0, is how many unread bytes a stream holds before writes block.
	Window int
	hosts  map[string]*host // only the hosts that were shaped or frozen
}

type WriteFate int

const (
	Delivered WriteFate = iota
	Lost                // the write is dropped, and the stream breaks
	Last                // the write arrives, and then the stream breaks
)

func New() *Net {
	return &Net{
		Listeners: map[string]*Listener{},
		cut:       map[[2]string]bool{},
		Latency:   func() time.Duration { return 100 * time.Microsecond },
		changed:   make(chan struct{}),
		conns:     map[*Conn]bool{},
		hosts:     map[string]*host{},
	}
}

// Addr returns a member's fake HOST:PORT address.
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

// reset closes the connections that have not been accepted yet.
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
		blocked := n.cut[[2]string{from, to}] || n.cut[[2]string{to, from}] || n.hosts[from].isFrozen()
		rtt := 2 * n.Latency()
		if n.Refuse != nil && n.Refuse(from, to) {
			l = nil
		}
		n.Mu.Unlock()
		if blocked {
			select { // wait for the link to heal, as TCP retransmits a SYN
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
		out, in := newPipe(from, to), newPipe(to, from)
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
				l.reset() // the listener may have closed just before the send
			default:
			}
			return a, nil
		case <-l.closed:
			return nil, refusedBy(address)
		}
	}
}

// Set partitions or heals the links between members. f reports whether the link from one member to another is
// cut.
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
	n.wake()
}

// wake makes blocked dials and streams check their link again. Mu must be held.
func (n *Net) wake() {
	close(n.changed)
	n.changed = make(chan struct{})
	for c := range n.conns {
		c.r.kick()
	}
}

// Streams returns a member's ends of its open streams, in no particular order.
func (n *Net) Streams(id string) (conns []*Conn) {
	n.Mu.Lock()
	defer n.Mu.Unlock()
	for c := range n.conns {
		if c.Local == id {
			conns = append(conns, c)
		}
	}
	return conns
}

// Crash resets every stream of a member.
func (n *Net) Crash(id string) {
	for _, c := range n.Streams(id) {
		c.Close()
	}
}

// Reset closes the non-Raft streams that one member has opened to another.
func (n *Net) Reset(from, to string) {
	n.Mu.Lock()
	var conns []*Conn
	for c := range n.conns { // 'P' is peer.StreamRequests
		if c.Local == from && c.Remote == to && c.Dialled && c.Kind == 'P' {
			conns = append(conns, c)
		}
	}
	n.Mu.Unlock()
	for _, c := range conns {
		c.Close()
	}
}

// Flood holds idle connections to an address in the background, reopening closed ones, until ctx is done. The
// returned function waits for its goroutines to end.
func (n *Net) Flood(ctx context.Context, from, address string, connections int) (wait func()) {
	var wg sync.WaitGroup
	for i := range connections {
		rnd := rand.New(rand.NewPCG(1, uint64(i)))
		wg.Go(func() {
			for ctx.Err() == nil {
				if c, err := n.Dial(ctx, from, address); err == nil {
					stop := context.AfterFunc(ctx, func() { c.Close() })
					io.Copy(io.Discard, c) // blocks until the other side closes the connection
					stop()
					c.Close()
				}
				select {
				case <-time.After(time.Duration(rnd.IntN(int(100 * time.Millisecond)))):
				case <-ctx.Done():
				}
			}
		})
	}
	return wg.Wait
}
