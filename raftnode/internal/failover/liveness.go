package failover

import (
	"context"
	"errors"
	"sync"
	"syscall"
	"time"

	"trivet/raftnode/internal/peer"
)

// liveness detects crashed members long before a timeout would.
//
// It keeps an idle connection to every other member. When a process dies, its kernel closes that connection at
// once. If only the connection broke, a redial succeeds. So a member counts as dead if dialing it fails with
// ECONNREFUSED.
//
// Nothing else counts. With a paused process, a host without power or a partition, the connection stays open or
// the dial hangs, and raft's timeouts apply.
//
// A failed member has closed its port, and rightly counts as dead because it cannot lead. So does a live member
// behind a firewall that resets and refuses connections; deadleader.go discusses what that costs.
type liveness struct {
	port *peer.Port
	// refusalTTL is how long a refusal counts, since the member may have restarted.
	refusalTTL time.Duration

	mu      sync.Mutex
	peers   map[string]*livePeer
	changed chan struct{} // closed and replaced when a refusal is recorded or cleared
}

// livePeer is the connection state of one member.
type livePeer struct {
	end  context.CancelFunc
	wake chan struct{} // requests an immediate redial; capacity 1
	// Guarded by liveness.mu.
	connected bool
	refused   time.Time // when the last dial was refused; zero if it was not
	// lost is when a dial was last refused. Unlike refused, a later success does not clear it.
	lost time.Time
}

const (
	// Redials back off exponentially from minRedialPause to maxRedialPause.
	minRedialPause = time.Millisecond
	maxRedialPause = time.Second
)

func newLiveness(port *peer.Port, refusalTTL time.Duration) *liveness {
	return &liveness{port: port, refusalTTL: refusalTTL, peers: map[string]*livePeer{}, changed: make(chan struct{})}
}

// keep makes the given members the set that is watched. Each has a goroutine, started with spawn, that ends
// when ctx is done or the member leaves the set.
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

// watch keeps a connection to one member until ctx is done.
func (l *liveness) watch(ctx context.Context, id string, p *livePeer) {
	pause := minRedialPause
	for ctx.Err() == nil {
		began := time.Now()
		err := l.holdConnection(ctx, id, p)
		if err == nil && time.Since(began) >= minRedialPause {
			// The member may just have died, so redial at once. A failed dial, or a connection that closed
			// immediately, backs off below.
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

// holdConnection dials a member and blocks until the connection closes. It returns an error only if the dial
// fails.
func (l *liveness) holdConnection(ctx context.Context, id string, p *livePeer) error {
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
	conn.Read(b[:]) // the peer sends nothing, so this returns at the close
	l.mu.Lock()
	p.connected = false
	l.mu.Unlock()
	return nil
}

// recordDial records the outcome of a dial.
func (l *liveness) recordDial(p *livePeer, err error) {
	refused := errors.Is(err, syscall.ECONNREFUSED)
	l.mu.Lock()
	defer l.mu.Unlock()
	p.connected = err == nil
	if !refused && p.refused.IsZero() {
		return // neither this dial nor the previous one was refused
	}
	p.refused = time.Time{}
	if refused {
		p.refused = time.Now()
		p.lost = p.refused
	}
	close(l.changed)
	l.changed = make(chan struct{})
}

// dead reports whether a member has recently refused a connection. An expired refusal triggers a redial, whose
// outcome is signaled through changes.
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

// refusedSince reports whether a member has refused a connection after t.
func (l *liveness) refusedSince(id string, t time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.peers[id]
	return p != nil && p.lost.After(t)
}

// seen redials a disconnected member that has just connected to this one, since it is evidently up.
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

// changes returns a channel that is closed when a refusal is next recorded or cleared.
func (l *liveness) changes() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.changed
}

// membersInterval is how often the set of watched members is refreshed. A leader change also refreshes it.
const membersInterval = time.Second

// keepLiveness keeps the set of watched members equal to the other members of the configuration. It runs until
// the member stops.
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

// isConnected reports whether the idle connection to a member is open.
func (l *liveness) isConnected(id string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.peers[id]
	return p != nil && p.connected
}
