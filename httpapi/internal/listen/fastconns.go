package listen

import (
	"sync"
	"sync/atomic"
	"time"
)

// firstRequestWait is how long a new connection may take for its first request after the server has
// begun to stop.
const firstRequestWait = 500 * time.Millisecond

// fastConns has all connections of a server that are served without net/http.
type fastConns struct {
	closed    atomic.Bool
	mu        sync.Mutex // guards all and allClosed, and changes of closed
	all       map[*FastConn]struct{}
	allClosed chan struct{} // closed once closed is set and all is empty
}

// start serves the connection, or closes it if the server is stopping.
func (a *fastConns) start(s *FastConn) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed.Load() {
		s.cancel()
		s.conn.Close()
		return
	}
	if a.all == nil {
		a.all = map[*FastConn]struct{}{}
	}
	a.all[s] = struct{}{}
	s.readUntil(time.Now().Add(s.srv.cfg.HeaderTimeout))
	go s.serve()
}

func (a *fastConns) end(s *FastConn) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.remove(s)
}

// remove deletes s from all, if it is still there. The caller holds mu.
func (a *fastConns) remove(s *FastConn) {
	if _, ok := a.all[s]; !ok {
		return
	}
	delete(a.all, s)
	if a.closed.Load() && len(a.all) == 0 {
		close(a.allClosed)
	}
}

// shutdown closes idle connections, gives new ones firstRequestWait for their first request, and
// makes the others close after their responses. It returns a channel that is closed once there are no
// connections.
func (a *fastConns) shutdown() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.closed.Load() {
		a.allClosed = make(chan struct{})
		a.closed.Store(true)
		if len(a.all) == 0 {
			close(a.allClosed)
		}
	}
	for s := range a.all {
		switch {
		case s.state.CompareAndSwap(fastIdle, fastClosed):
			s.conn.Close()
			a.remove(s) // an idle connection has no request that the shutdown must wait for
		case s.state.Load() == fastNew:
			// If the request arrives at this moment, this deadline does no harm: disconnectWatch sets
			// another one before it reads, and the connection is closed after the response.
			_ = s.conn.SetReadDeadline(time.Now().Add(firstRequestWait))
		}
	}
	return a.allClosed
}

// closeAll closes each connection and then cancels its request. As in net/http, the canceled handler cannot respond.
func (a *fastConns) closeAll() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for s := range a.all {
		s.conn.Close()
		s.cancel()
	}
}
