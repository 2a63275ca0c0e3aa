package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// On an overloaded leader, the goroutines that send heartbeats may wait for a CPU for longer than the lease,
// while raft's lease check still runs. The leader would then step down although it had asked no follower. raft
// logs each late follower before it checks the next, so a wrapper around its logger pauses the check to let
// those goroutines run first.

// lateFollower is the message that raft's lease check logs for a late follower.
const lateFollower = "failed to contact"

// leaseGuard records when raft's heartbeat goroutines last ran.
type leaseGuard struct {
	mu sync.Mutex
	// turns has an entry for each follower whose last heartbeat succeeded.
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

// starved returns the followers whose heartbeat goroutine has not run for half a lease. It forgets the
// followers to which raft no longer sends.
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

// maxStarvedLeases is the number of leases after which a heartbeat goroutine that has not run is assumed to
// have exited.
const maxStarvedLeases = 8

// pending reports whether a follower has completed no heartbeat since the given time. With giveUp, it instead
// forgets such a follower and returns false, so that the follower causes no second wait.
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

// await waits until each starved goroutine has completed a heartbeat, but at most for two leases.
func (g *leaseGuard) await(lease time.Duration) {
	began := time.Now()
	for _, id := range g.starved(lease) {
		for waits := true; waits; time.Sleep(time.Millisecond) { // also sleep after the last check: raft records the contact only after the heartbeat returns
			waits = g.pending(id, began, time.Since(began) > 2*lease)
		}
	}
}

// GuardLease wraps raft's logger so that raft's lease check waits for starved heartbeat goroutines.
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
