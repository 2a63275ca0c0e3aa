package blackbox

import (
	"bytes"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"trivet/client"
	"trivet/trivettest"
)

// inBubble runs f with a cluster in memory, in virtual time.
func inBubble(t *testing.T, f func(t *testing.T, cluster *trivettest.Cluster), opts ...trivettest.Option) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f(t, trivettest.Start(t, append(opts, trivettest.InMemory())...))
	})
}

// gate is between one client and a cluster. Closing it affects no other client, as if the client's
// process were suspended or its machine cut off.
type gate struct {
	cluster *trivettest.Cluster
	mu      sync.Mutex
	shut    bool
	conns   []net.Conn
}

// gated opens a client behind a gate. The client knows the given members, or all if none are given.
func gated(t *testing.T, cluster *trivettest.Cluster, members ...int) (*client.Client, *gate) {
	t.Helper()
	g := &gate{cluster: cluster}
	cfg := cluster.Config()
	cfg.DialContext = g.dial
	if len(members) > 0 {
		cfg.Endpoints, cfg.DisableDiscovery = nil, true
		for _, i := range members {
			cfg.Endpoints = append(cfg.Endpoints, cluster.Endpoints()[i])
		}
	}
	return open(t, cfg), g
}

func (g *gate) dial(ctx context.Context, network, address string) (net.Conn, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.shut {
		return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.EHOSTUNREACH}
	}
	nc, err := g.cluster.DialContext(ctx, network, address)
	if err == nil {
		g.conns = append(g.conns, nc)
	}
	return nc, err
}

// close closes the gate. It returns when the client has noticed that its connections are closed;
// otherwise the client might still send a request over one of them.
func (g *gate) close() {
	g.mu.Lock()
	g.shut = true
	for _, nc := range g.conns {
		_ = nc.Close()
	}
	g.conns = nil
	g.mu.Unlock()
	synctest.Wait()
}

func (g *gate) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.shut = false
}

// everyFault lists the faults that a request can survive. The captive portal is a special case: it is harmless
// if another member can be tried, but in front of all members it fails the call.
var everyFault = []struct {
	name string
	how  trivettest.Fault
}{
	{"nobody listens", trivettest.Refuse()},
	{"the request lost", trivettest.LoseRequest()},
	{"the answer lost", trivettest.LoseAnswer()},
	{"half an answer", trivettest.CutAnswer()},
	{"too much to do", trivettest.Respond(429)},
	{"no leader", trivettest.Respond(503)},
	{"a proxy's page", trivettest.Respond(502)},
	{"a captive portal", trivettest.Respond(200)},
	{"a delay", trivettest.Delay(700 * time.Millisecond)},
}

// shortly returns a context for a call that is expected to fail.
func shortly(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	t.Cleanup(cancel)
	return ctx
}

func canceled() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// lateWatches makes connections over which no data of a watch arrives while on is set.
type lateWatches struct {
	dial func(ctx context.Context, network, address string) (net.Conn, error)
	on   atomic.Bool
}

func (l *lateWatches) connect(ctx context.Context, network, address string) (net.Conn, error) {
	nc, err := l.dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &lateConn{Conn: nc, l: l, closed: make(chan struct{})}, nil
}

type lateConn struct {
	net.Conn
	l      *lateWatches
	watch  atomic.Bool
	once   sync.Once
	closed chan struct{}
}

func (c *lateConn) Write(p []byte) (int, error) {
	c.watch.Store(bytes.HasPrefix(p, []byte("GET /v1/watch")) && !bytes.Contains(p, []byte("follow=false")))
	return c.Conn.Write(p)
}

func (c *lateConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.watch.Load() && c.l.on.Load() {
		<-c.closed
		return 0, net.ErrClosed
	}
	return n, err
}

func (c *lateConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}
