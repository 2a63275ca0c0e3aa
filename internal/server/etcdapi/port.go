package etcdapi

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"

	"trivet/internal/fair"
	"trivet/internal/tlsconn"
)

// preface is the HTTP/2 client connection preface (RFC 9113, section 3.4).
const preface = http2.ClientPreface

// split accepts connections from l, within the budget, and divides them between two listeners. The connections
// are closed when ctx is done.
//
// As in etcd, cleartext HTTP/2 goes to grpc-go's own transport. With TLS or RequireToken, net/http serves every
// connection and routes each request by its content type, because a proxy that negotiates HTTP/2 sends both
// gRPC and JSON over it.
func split(ctx context.Context, l net.Listener, cfg Config, conns *fair.Budget) (forGRPC, forHTTP net.Listener) {
	config := cfg.TLS.Clone()
	if config != nil {
		config.NextProtos = []string{"h2", "http/1.1"}
	}
	p := &port{Listener: l, budget: conns, mismatches: newTLSMismatchReporter(cfg.Logger), closed: make(chan struct{})}
	g, h := &protocolListener{port: p, conns: make(chan net.Conn)}, &protocolListener{port: p, conns: make(chan net.Conn)}
	forHTTP2 := g
	if cfg.TLS != nil || cfg.RequireToken {
		forHTTP2 = h
	}
	go p.run(ctx, config, h, forHTTP2)
	return g, h
}

// port is the listener that gRPC and HTTP share.
type port struct {
	net.Listener
	mismatches *tlsMismatchReporter
	budget     *fair.Budget
	closed     chan struct{}
	once       sync.Once
	err        error // the error for Accept to return; set before closed is closed
}

func (p *port) run(ctx context.Context, config *tls.Config, forHTTP1, forHTTP2 *protocolListener) {
	var pause time.Duration
	for {
		c, err := p.Accept()
		if errors.Is(err, net.ErrClosed) {
			p.close(err)
			return
		}
		if err != nil { // for example, the process is out of file descriptors
			pause = min(max(2*pause, 5*time.Millisecond), time.Second)
			select {
			case <-time.After(pause):
				continue
			case <-p.closed:
				return
			}
		}
		pause = 0
		counted := newCountedConn(ctx, c, p.budget)
		if counted == nil {
			c.Close()
			continue
		}
		c = counted
		go func() {
			if config != nil {
				c = tlsconn.Server(c, config)
			}
			// The first read also performs the TLS handshake.
			_ = c.SetReadDeadline(time.Now().Add(headerTimeout))
			first := make([]byte, len(preface))
			n, err := c.Read(first)
			for err == nil && n < len(first) && preface[:n] == string(first[:n]) {
				var more int
				more, err = c.Read(first[n:])
				n += more
			}
			if err != nil {
				p.mismatches.explain(err)
				c.Close()
				return
			}
			_ = c.SetReadDeadline(time.Time{})
			p.mismatches.checkPlain(c, first[:n])
			to := forHTTP1
			if string(first[:n]) == preface {
				to = forHTTP2
			}
			select {
			case to.conns <- &sniffedConn{Conn: c, first: first[:n]}:
			case <-p.closed:
				c.Close()
			}
		}()
	}
}

func (p *port) close(err error) {
	p.once.Do(func() {
		p.err = err
		close(p.closed)
		p.Listener.Close()
	})
}

// protocolListener is the listener for one of the two servers, gRPC or HTTP. Closing it closes the port.
type protocolListener struct {
	*port
	conns chan net.Conn
}

func (h *protocolListener) Accept() (net.Conn, error) {
	select {
	case c := <-h.conns:
		return c, nil
	case <-h.closed:
		return nil, h.err
	}
}

func (h *protocolListener) Close() error {
	h.close(net.ErrClosed)
	return nil
}

// countedConn holds a share of the connection budget until it is closed. The share is charged to the client's
// address at first, and to a token name once a call has authenticated.
type countedConn struct {
	net.Conn
	// open is canceled after the connection is closed. That order keeps a canceled call from sending its error
	// to the client.
	open   context.Context
	cancel context.CancelFunc
	slot   reservation
	named  atomic.Bool
}

// newCountedConn wraps c, and closes it when ctx is done. It returns nil if the budget is exhausted.
func newCountedConn(ctx context.Context, c net.Conn, conns *fair.Budget) *countedConn {
	// Until it sends a token, a connection counts toward its client's address, which trivet status shows as the name.
	counted := &countedConn{Conn: c, slot: reservation{budget: conns, name: "from " + hostOf(c.RemoteAddr().String())}}
	if !counted.slot.grow(1) {
		return nil
	}
	open, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		c.Close()
		cancel()
	})
	counted.open, counted.cancel = open, func() {
		stop()
		cancel()
	}
	return counted
}

// chargeTo charges the connection to a token name, unless it is already charged to one. If the name has too
// many connections, chargeTo closes the connection and returns false.
func (c *countedConn) chargeTo(name string) bool {
	if c == nil || c.named.Swap(true) || c.slot.rename(name) {
		return true
	}
	c.Close()
	return false
}

// localAddr is a local address that also points to its connection, so that calls can find the connection
// through their context. The alternative, a grpc-go stats handler, would allocate for every message.
type localAddr struct {
	net.Addr
	conn *countedConn
}

func (c *countedConn) LocalAddr() net.Addr { return localAddr{c.Conn.LocalAddr(), c} }

func (c *countedConn) Close() error {
	c.slot.close()
	defer c.cancel()
	return c.Conn.Close()
}

// sniffedConn is a connection that replays the bytes read during protocol detection.
type sniffedConn struct {
	net.Conn
	first []byte // owned by the reading goroutine
}

func (b *sniffedConn) Read(p []byte) (int, error) {
	if len(b.first) == 0 {
		return b.Conn.Read(p)
	}
	n := copy(p, b.first)
	b.first = b.first[n:]
	return n, nil
}
