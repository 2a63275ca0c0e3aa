package etcdapi

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"trivet/internal/tlsconn"
)

// gRPC and plain HTTP share one port, as in etcd. A gRPC client speaks first, and begins with the preface of HTTP/2.

// preface is the beginning of a connection with HTTP/2 (RFC 9113, section 3.4), as far as it tells.
const preface = "PRI "

// split accepts connections from l, as many as there are slots for, and passes those with gRPC to the first listener and the others to the
// second.
func split(l net.Listener, config *tls.Config, slots *slots, log *slog.Logger) (calls, plain net.Listener) {
	if config != nil {
		config = config.Clone()
		config.GetConfigForClient = protocolsFor(config.Clone())
	}
	p := &port{Listener: l, slots: slots, mismatches: newRefusals(log), closed: make(chan struct{})}
	c, h := &half{port: p, conns: make(chan net.Conn)}, &half{port: p, conns: make(chan net.Conn)}
	go p.run(config, c, h)
	return c, h
}

// protocolsFor chooses the protocol of a connection with TLS. Clients of gRPC offer HTTP/2 alone. Who offers HTTP/1.1 too, as curl does, gets
// that: the JSON calls are served by it.
func protocolsFor(config *tls.Config) func(*tls.ClientHelloInfo) (*tls.Config, error) {
	two, one := config.Clone(), config.Clone()
	two.NextProtos, one.NextProtos = []string{"h2"}, []string{"http/1.1"}
	return func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if slices.Contains(hello.SupportedProtos, "h2") && !slices.Contains(hello.SupportedProtos, "http/1.1") {
			return two, nil
		}
		return one, nil
	}
}

// port is the listener of both protocols.
type port struct {
	net.Listener
	mismatches *refusals
	slots      *slots
	closed     chan struct{}
	once       sync.Once
	err        error // set before closed is closed
}

func (p *port) run(config *tls.Config, calls, plain *half) {
	var pause time.Duration
	for {
		c, err := p.Accept()
		if errors.Is(err, net.ErrClosed) {
			p.close(err)
			return
		}
		if err != nil { // too many files are open, or the caller is gone already
			pause = min(max(2*pause, 5*time.Millisecond), time.Second)
			select {
			case <-time.After(pause):
				continue
			case <-p.closed:
				return
			}
		}
		pause = 0
		if !p.slots.take() {
			c.Close()
			continue
		}
		c = &counted{Conn: c, slots: p.slots}
		go func() {
			if config != nil {
				c = tlsconn.Server(c, config)
			}
			// The first bytes are also those of the handshake.
			_ = c.SetReadDeadline(time.Now().Add(headerTime))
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
			to := plain
			if string(first[:n]) == preface {
				to = calls
			}
			select {
			case to.conns <- &begun{Conn: c, first: first[:n]}:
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

// half is the listener of one protocol. Closing it closes the port.
type half struct {
	*port
	conns chan net.Conn
}

func (h *half) Accept() (net.Conn, error) {
	select {
	case c := <-h.conns:
		return c, nil
	case <-h.closed:
		return nil, h.err
	}
}

func (h *half) Close() error {
	h.close(net.ErrClosed)
	return nil
}

// counted is a connection that gives its slot back when it is closed.
type counted struct {
	net.Conn
	slots *slots
	once  sync.Once
}

func (c *counted) Close() error {
	c.once.Do(c.slots.release)
	return c.Conn.Close()
}

// begun is a connection whose first bytes were read already.
type begun struct {
	net.Conn
	first []byte // belongs to who reads
}

func (b *begun) Read(p []byte) (int, error) {
	if len(b.first) == 0 {
		return b.Conn.Read(p)
	}
	n := copy(p, b.first)
	b.first = b.first[n:]
	return n, nil
}

// notFromPages refuses what a browser sends for a web page: any page could write here otherwise, on the machine of whoever looks at it.
func notFromPages(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Origin") != "" {
			answer(w, http.StatusForbidden, map[string]string{"error": "web pages may not use etcd's API: use Trivet's own"})
			return
		}
		if r.Method != http.MethodOptions { // which is answered, and allows nothing
			next.ServeHTTP(w, r)
		}
	})
}
