package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// On an overloaded leader, the goroutines that send heartbeats may wait for a CPU for longer than the lease, while
// raft's check of the lease gets one. No follower was silent then: none was asked. raft logs each late follower
// before it looks at the next, so its logger can let those goroutines run first.

// lateFollower is raft's message in that check.
const lateFollower = "failed to contact"

// leaseGuard knows when raft's heartbeat goroutines ran.
type leaseGuard struct {
	mu sync.Mutex
	// turns has the followers whose last heartbeat has not failed.
	turns map[raft.ServerID]turn
}

// turn is when a follower's heartbeat goroutine last ran, and when it last gave raft a response.
type turn struct{ ran, responded time.Time }

func (g *leaseGuard) ran(id raft.ServerID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if t, ok := g.turns[id]; ok {
		g.turns[id] = turn{time.Now(), t.responded}
	}
}

func (g *leaseGuard) ended(id raft.ServerID, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.turns == nil {
		g.turns = map[raft.ServerID]turn{}
	}
	if now := time.Now(); err == nil {
		g.turns[id] = turn{now, now}
	} else {
		delete(g.turns, id)
	}
}

// starved returns the followers whose goroutine is overdue, and forgets those that raft no longer sends to.
func (g *leaseGuard) starved(lease time.Duration) (ids []raft.ServerID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for id, t := range g.turns {
		if idle := time.Since(t.ran); idle > maxStarvedLeases*lease {
			delete(g.turns, id)
		} else if idle > lease/2 {
			ids = append(ids, id)
		}
	}
	return ids
}

// maxStarvedLeases is how long a goroutine may not run before it is taken to have ended.
const maxStarvedLeases = 8

// pending reports whether a follower's heartbeat has not ended since a time. With giveUp, the follower is
// forgotten, so that it causes no second wait.
func (g *leaseGuard) pending(id raft.ServerID, since time.Time, giveUp bool) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	t, ok := g.turns[id]
	if !ok || !t.responded.Before(since) {
		return false
	}
	if giveUp {
		delete(g.turns, id)
	}
	return !giveUp
}

// await returns once each starved goroutine has ended a heartbeat, or after two leases.
func (g *leaseGuard) await(lease time.Duration) {
	began := time.Now()
	for _, id := range g.starved(lease) {
		for waits := true; waits; time.Sleep(time.Millisecond) { // raft records the contact after the heartbeat has ended
			waits = g.pending(id, began, time.Since(began) > 2*lease)
		}
	}
}

// GuardLease returns the logger for a raft that uses this transport.
func (t *Transport) GuardLease(log hclog.Logger, lease time.Duration) hclog.Logger {
	return leaseLogger{log, &t.lease, lease}
}

type leaseLogger struct {
	hclog.Logger
	guard *leaseGuard
	lease time.Duration
}

func (l leaseLogger) Warn(msg string, args ...any)  { l.Logger.Warn(msg, args...); l.logged(msg) }
func (l leaseLogger) Debug(msg string, args ...any) { l.Logger.Debug(msg, args...); l.logged(msg) }

func (l leaseLogger) logged(msg string) {
	if msg == lateFollower {
		l.guard.await(l.lease)
	}
}
