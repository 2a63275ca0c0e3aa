package failover

import (
	"context"
	"errors"
	"sync"
	"syscall"
	"time"

	"trivet/raftnode/internal/peer"
)

// liveness tells which members' processes are dead, long before a timeout does.
//
// A stream is kept open to every other member, on which nothing is ever said.
// If the process at the other end dies, however it dies, its kernel ends the
// stream at once; and if that was no more than a stream that ended, a redial
// gets through. So a member is dead, to this one, when it cannot be dialled
// because its host says that nobody listens there (ECONNREFUSED).
//
// Nothing else is. A member that is stopped, a host that has lost its power, and
// a link that is cut, answer nothing: the stream stays as it is, or its redial
// waits. Those are found out by raft's timeouts.
//
// A member whose port is closed while its process lives (it has failed) is dead too.
// It cannot lead, so that is as it should be. One whose host refuses for it (a
// firewall) is taken for dead, if the stream that it had is ended as well; what
// that may cost is argued in deadleader.go.
type liveness struct {
	port *peer.Port
	// refusalTTL is how long a refusal counts: a member may have come back since.
	refusalTTL time.Duration

	mu      sync.Mutex
	peers   map[string]*livePeer
	changed chan struct{} // closed at each verdict
}

// livePeer is what is known of one member.
type livePeer struct {
	end  context.CancelFunc
	wake chan struct{} // has room for one: dial again now
	// Under liveness.mu.
	connected bool
	refused   time.Time // when the last dial was refused; zero if it was not
}

const (
	// A member that cannot be reached is dialled again after minRedialPause, and less
	// often with time, down to once in maxRedialPause.
	minRedialPause = time.Millisecond
	maxRedialPause = time.Second
)

func newLiveness(port *peer.Port, refusalTTL time.Duration) *liveness {
	return &liveness{port: port, refusalTTL: refusalTTL, peers: map[string]*livePeer{}, changed: make(chan struct{})}
}

// keep makes streams to the members listed, and ends those to all others. Each
// is kept by one goroutine, which spawn starts and ctx ends.
func (l *liveness) keep(ctx context.Context, ids []string, spawn func(func()) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	wanted := map[string]bool{}
	for _, id := range ids {
		wanted[id] = true
		if l.peers[id] != nil {
			continue
		}
		ctx, end := context.WithCancel(ctx)
		p := &livePeer{end: end, wake: make(chan struct{}, 1)}
		if !spawn(func() { l.watch(ctx, id, p) }) {
			end()
			return
		}
		l.peers[id] = p
	}
	for id, p := range l.peers {
		if !wanted[id] {
			p.end()
			delete(l.peers, id)
		}
	}
}

// watch keeps a stream to one member until the context ends.
func (l *liveness) watch(ctx context.Context, id string, p *livePeer) {
	pause := minRedialPause
	for ctx.Err() == nil {
		began := time.Now()
		err := l.follow(ctx, id, p)
		if err == nil && time.Since(began) >= minRedialPause {
			// It was there, so this may be its end: look at once. One that ends
			// every stream as it begins is left alone for a while.
			pause = minRedialPause
			continue
		}
		timer := time.NewTimer(pause)
		pause = min(2*pause, maxRedialPause)
		select {
		case <-timer.C:
		case <-p.wake:
			pause = minRedialPause
		case <-ctx.Done():
		}
		timer.Stop()
	}
}

// follow dials a member and waits until the stream ends; its error says why
// there was none.
func (l *liveness) follow(ctx context.Context, id string, p *livePeer) error {
	dial, cancel := context.WithTimeout(ctx, peer.DialTimeout)
	conn, err := l.port.Dial(dial, peer.StreamRequests, id)
	cancel()
	l.recordDial(p, err)
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	defer l.port.Release(conn)
	defer l.port.DropSpares(id)
	var b [1]byte
	conn.Read(b[:]) // nothing comes but the end
	l.mu.Lock()
	p.connected = false
	l.mu.Unlock()
	return nil
}

// recordDial takes what became of a dial.
func (l *liveness) recordDial(p *livePeer, err error) {
	refused := errors.Is(err, syscall.ECONNREFUSED)
	l.mu.Lock()
	defer l.mu.Unlock()
	p.connected = err == nil
	if !refused && p.refused.IsZero() {
		return // alive, or silent, as before
	}
	p.refused = time.Time{}
	if refused {
		p.refused = time.Now()
	}
	close(l.changed)
	l.changed = make(chan struct{})
}

// dead reports whether a member refused to be dialled a moment ago. If it did
// so some time ago it is dialled again: changes tells of the outcome.
func (l *liveness) dead(id string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.peers[id]
	switch {
	case p == nil || p.refused.IsZero():
		return false
	case time.Since(p.refused) <= l.refusalTTL:
		return true
	}
	p.redial()
	return false
}

// seen notes that a member has connected to this one: if it could not be
// dialled before, it can by now.
func (l *liveness) seen(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p := l.peers[id]; p != nil && !p.connected {
		p.redial()
	}
}

func (p *livePeer) redial() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// changes returns a channel that is closed at the next verdict.
func (l *liveness) changes() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.changed
}

// membersInterval is how often it is looked whether there are other members than
// before; every change of leader has it looked too.
const membersInterval = time.Second

// keepLiveness keeps the streams until the member stops.
func (f *Monitor) keepLiveness() {
	for {
		signal := f.member.Changes()
		var ids []string
		for _, s := range f.member.Configuration().Servers {
			if string(s.ID) != f.cfg.ID {
				ids = append(ids, string(s.ID))
			}
		}
		f.liveness.keep(f.ctx, ids, f.member.Spawn)
		timer := time.NewTimer(membersInterval)
		select {
		case <-signal:
		case <-timer.C:
		case <-f.ctx.Done():
		}
		timer.Stop()
		if f.ctx.Err() != nil {
			return
		}
	}
}

// isConnected reports whether the stream to a member is open.
func (l *liveness) isConnected(id string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.peers[id]
	return p != nil && p.connected
}
