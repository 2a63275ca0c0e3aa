package listen

import (
	"net"
	"net/netip"
	"sync"
	"time"

	"trivet/internal/tlsconn"
)

// listener limits the number of connections. Up to Config.MaxConns, connections are served. A reserve of
// another eighth is for token names with few connections (connshare.go). The handler rejects other requests
// there with "overloaded", except those that it always serves, such as health checks. Such a request must be
// read first, because closing a connection with unread bytes resets it, and the client would lose the response.
// Further connections wait in the kernel's queue.
//
// net/http uses it as its listener for the connections that net/http serves. Those over TCP are served by
// fastconn.go first.
type listener struct {
	net.Listener
	srv       *Server
	sockets   sockets // nil if there is no lobby
	cpu       cpuProbe
	accepted  chan accepted
	closed    chan struct{}
	closeOnce sync.Once
}

type accepted struct {
	conn *Conn
	err  error
}

func newListener(l net.Listener, s *Server) *listener {
	return &listener{Listener: l, srv: s, sockets: socketsOf(l), accepted: make(chan accepted), closed: make(chan struct{})}
}

// run accepts connections until the listener is closed. It waits for a free slot before each one.
func (l *listener) run() {
	var queue backlog
	var abandoned abandonments
	for {
		if l.sockets != nil && abandoned.burst(time.Now(), l.srv.overload.abandoned.Load()) && l.cpu.saturated(time.Now()) {
			(&lobby{l: l, sockets: l.sockets, bySource: map[netip.Addr]int{}}).run()
			abandoned = abandonments{time.Now(), l.srv.overload.abandoned.Load()}
		}
		select {
		case l.srv.connSlots <- struct{}{}:
		case <-l.closed:
			return
		}
		nc, err := l.Listener.Accept()
		if err != nil {
			<-l.srv.connSlots
			// net/http decides whether the error is temporary, and how long to wait before the next
			// Accept.
			if !l.pass(accepted{err: err}) {
				return
			}
			continue
		}
		if queue.abandoned(queuedState(nc)) {
			l.srv.overload.abandoned.Add(1)
			_ = nc.Close()
			<-l.srv.connSlots
			continue
		}
		l.serve(nc)
	}
}

// serve starts to serve a connection that has a slot.
func (l *listener) serve(nc net.Conn) {
	surplus := l.srv.conns.Add(1) > int64(l.srv.cfg.MaxConns)
	if surplus {
		l.srv.exceeded.Store(true)
	}
	c := &Conn{Conn: nc, srv: l.srv, overLimit: surplus, accepted: time.Now()}
	l.srv.addAnonymous(&c.share, nc, l.closed)
	if l.srv.cfg.TLS != nil {
		c.Conn = tlsconn.Server(nc, l.srv.cfg.TLS) // the first Read performs the handshake
	}
	if _, ok := nc.(*net.TCPConn); ok {
		l.srv.fast.start(newFastConn(l, c, c.Conn.(halfCloser)))
	} else {
		l.pass(accepted{conn: c})
	}
}

// pass hands an accepted connection, or an error, to net/http. It closes the connection if the
// listener is closed.
func (l *listener) pass(a accepted) bool {
	select {
	case l.accepted <- a:
		return true
	case <-l.closed:
		if a.conn != nil {
			a.conn.Close()
		}
		return false
	}
}

// Accept waits for a connection that net/http must serve.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case a := <-l.accepted:
		if a.err != nil {
			return nil, a.err
		}
		return a.conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close stops accepting, even if run is waiting for a slot.
func (l *listener) Close() error {
	l.closeOnce.Do(func() { close(l.closed) })
	return l.Listener.Close()
}
