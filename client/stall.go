package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"trivet/client/internal/failover"
	"trivet/internal/apijson"
)

// stallAfter is how long a transfer waits for its member before it checks that member's health.
const stallAfter = time.Second

// errIdle ends a transfer because no bytes moved for too long.
var errIdle = errors.New("timed out waiting for data")

// stallGuard ends a transfer that is waiting for a hung member. It is safe for concurrent use.
//
// Silence alone proves nothing, because a healthy member may be preparing its response or have nothing to send.
// A failed health check alone proves nothing either, because a busy member may still be sending. So the guard
// requires both. The time between two waits belongs to the caller, and never counts.
type stallGuard struct {
	// monitor starts the health checks of the transfer's member.
	monitor func(move func()) (stop func())
	// abort ends the transfer with errFailover or errIdle. It must not block.
	abort func(cause error)

	mu    sync.Mutex
	timer *time.Timer
	// checkAt is when the health checks begin, and idleAt is when the transfer ends whatever they show. Both are
	// zero unless the transfer is waiting.
	checkAt, idleAt time.Time
	// stopChecks is nil unless health checks are running.
	stopChecks func()
}

// wait begins a wait for the member. It is checked after quiet, and given up after idle.
func (g *stallGuard) wait(quiet, idle time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	g.checkAt, g.idleAt = now.Add(quiet), now.Add(idle)
	if g.timer == nil {
		g.timer = time.AfterFunc(min(quiet, idle), g.expire)
	} else {
		g.timer.Reset(min(quiet, idle))
	}
}

// done ends the current wait, if any.
func (g *stallGuard) done() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.checkAt, g.idleAt = time.Time{}, time.Time{}
	if g.timer != nil {
		g.timer.Stop()
	}
	if g.stopChecks != nil {
		g.stopChecks()
		g.stopChecks = nil
	}
}

// expire compares the times, because the timer of an earlier wait may have fired just as that wait ended.
func (g *stallGuard) expire() {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch now := time.Now(); {
	case g.idleAt.IsZero():
	case !now.Before(g.idleAt):
		g.abort(errIdle)
	case !now.Before(g.checkAt) && g.stopChecks == nil:
		g.stopChecks = g.monitor(func() { g.abort(errFailover) })
		g.timer.Reset(g.idleAt.Sub(now))
	}
}

// monitorTransfer calls move if the member with this ID fails at n while another can serve. One lost probe is
// not enough, because a transfer may be expensive to repeat.
func (c *Client) monitorTransfer(n *node, member string, move func()) (stop func()) {
	return c.members.Monitor(n, &failover.Wait{Member: member, Every: maxCheckPause, PatientAt: time.Now(), Move: move})
}

// monitorSnapshot is like monitorTransfer, but stays at a member that is alive. A save or a restore cannot resume,
// and its own work can make the member slow, and so not ready.
func (c *Client) monitorSnapshot(n *node, member string, move func()) (stop func()) {
	ctx, stop := context.WithCancel(c.ctx)
	_ = c.background(func() { // closing the client also ends the transfer
		for ctx.Err() == nil {
			checks, failed := context.WithCancel(ctx)
			stopChecks := c.monitorTransfer(n, member, failed)
			<-checks.Done()
			stopChecks()
			if !c.isAlive(ctx, n, member) && ctx.Err() == nil {
				move()
				return
			}
		}
	})
	return stop
}

// isAlive reports whether n responds, and says that the member with this ID does too, even if it is not ready.
func (c *Client) isAlive(ctx context.Context, n *node, member string) bool {
	var doc apijson.Cluster
	r := clusterRequest(&doc)
	r.probe = true
	return c.attempt(ctx, n, r, learnTimeout) == nil &&
		slices.ContainsFunc(doc.Members, func(m apijson.Member) bool { return m.ID == member && m.Healthy })
}

// awaitMember fails if n leaves a health check unanswered for timeout. After any other failure, r itself gives the
// better error. The check leaves a connection whose member is known, even behind a load balancer, for r to reuse.
func (c *Client) awaitMember(ctx context.Context, n *node, r *request, timeout time.Duration) *Error {
	// The response to a health check would bind the client to the cluster of n, out of the endpoints' order.
	admitting, cancel := context.WithTimeoutCause(ctx, max(timeout, readTimeout), errSlow)
	defer cancel()
	if e := c.admit(admitting, n, r); e != nil {
		return e
	}
	began := time.Now()
	if state, _ := c.ready(ctx, n, new(request), timeout); state == failover.Silent && time.Since(began) >= timeout {
		return r.noResponse(n, true, errSlow)
	}
	return nil
}

// guardExchange returns a guard for the member behind the connection of r.tracker. The caller sets its abort.
func (c *Client) guardExchange(n *node, r *request) *stallGuard {
	return &stallGuard{monitor: func(move func()) func() { return c.monitorTransfer(n, r.tracker.Link().Member(), move) }}
}

// warnOfStall is the onFailure of a transfer. It logs a move to another member, of which the caller gets no error.
func (c *Client) warnOfStall(e *Error) {
	if !e.noRetry && e.Outcome == NotApplied && (errors.Is(e, errSlow) || errors.Is(e, errFailover) || errors.Is(e, errIdle)) {
		c.cfg.Logger.Warn("trivet: a member does not respond; trying another", "error", e)
	}
}
