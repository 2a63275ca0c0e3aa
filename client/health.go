package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"trivet/client/internal/h1"
)

// Most requests are answered at once, and are sent to another node if the first takes too long. But
// some rightly have no answer for a while: a lock is held by another holder, or a watch has no
// change to report. A node that hangs looks the same, and so does one that is cut off from the
// others and never hears of a change.
//
// So the client asks the node of such a request whether it serves (GET /readyz): now and then while
// a call waits for a lock, and for watches if nothing arrives or there is another reason for doubt.
// If the node does not serve and another one does, the request moves there. If none does, it stays:
// no other node is better, and its own may be the first to recover.

const (
	// firstCheck is how long a request waits before the first health check of its node, and the
	// pause before the second. Each later pause is twice as long, up to maxCheckPause.
	firstCheck    = 250 * time.Millisecond
	maxCheckPause = 5 * time.Second
	// A node has firstCheckTimeout to answer the first check, and checkTimeout for later ones. A
	// request that has just come probably waits for something that is free, and should move soon;
	// one that has waited for long may lose its position in a queue by moving.
	firstCheckTimeout = time.Second
	checkTimeout      = 2 * time.Second
	// confirmAfter is when a node that says it does not serve is asked a second time: after an
	// election, not all members learn of the new leader at the same moment.
	confirmAfter = 300 * time.Millisecond
	// quietFor is how long a stream may be silent before its node is checked, and the shortest time
	// between two checks for that reason.
	quietFor = 3 * time.Second
)

// errElsewhere ends a request at a node that does not serve, because another node does.
var errElsewhere = errors.New("member is unavailable; switching to a healthy one")

// health is the state of a node's health checks.
type health struct {
	mu sync.Mutex
	// pending is the check in progress, shared by all goroutines that need its result; nil if there
	// is none.
	pending *healthCheck
	// dependents are the streams from this node that could be moved to another. checking says that
	// a goroutine is finding out whether they should be.
	dependents map[*dependent]struct{}
	checking   bool
	// quietCheck is when the node was last checked because a stream was silent.
	quietCheck time.Time
}

// dependent is a stream that comes from a node.
type dependent struct{ move func(cause error) }

// healthCheck is one health check. state may be read once done is closed.
type healthCheck struct {
	done  chan struct{}
	state healthState
}

type healthState int

const (
	serving healthState = iota
	// notServing: it says so itself, most likely because it knows no leader.
	notServing
	// silent: it does not answer.
	silent
)

// healthOf checks whether the node serves, and waits for the answer for at most timeout.
func (c *Client) healthOf(ctx context.Context, n *node, timeout time.Duration) healthState {
	h := &n.health
	h.mu.Lock()
	check := h.pending
	if check == nil {
		check = &healthCheck{done: make(chan struct{})}
		if c.background(func() { c.runCheck(n, check) }) != nil {
			h.mu.Unlock()
			return serving // the client is closed: nothing will be sent anywhere
		}
		h.pending = check
	}
	h.mu.Unlock()
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-check.done:
		return check.state
	case <-timer.C:
		return silent
	case <-ctx.Done():
		return serving // the caller no longer wants to know
	}
}

// runCheck carries out a health check.
func (c *Client) runCheck(n *node, check *healthCheck) {
	ctx, cancel := context.WithTimeout(c.ctx, checkTimeout)
	check.state = c.ready(ctx, n)
	cancel()
	n.health.mu.Lock()
	n.health.pending = nil
	n.health.mu.Unlock()
	close(check.done)
}

// ready sends GET /readyz. It uses a separate connection, because the requests that wait may occupy
// all others. Only the status that nodes use for it means "not serving": a proxy may not know the
// path and answer anything else.
func (c *Client) ready(ctx context.Context, n *node) healthState {
	r := &request{op: "readiness of " + n.url, method: http.MethodGet, path: readyPath}
	resp, err := c.healthRoundTripper().RoundTrip(c.httpRequest(ctx, n, r, h1.NewBody(nil), checkTimeout))
	if err != nil || resp == nil {
		return silent
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, h1.MaxAnswerHeader))
	if resp.StatusCode == http.StatusServiceUnavailable {
		return notServing
	}
	if _, e := c.timelineOf(r, n, resp); e != nil {
		return notServing
	}
	return serving
}

// healthRoundTripper returns what health checks are sent over.
func (c *Client) healthRoundTripper() http.RoundTripper {
	if c.healthTransport == nil {
		return c.transport
	}
	return c.healthTransport
}

// compare reports whether the node serves and, if it does not, whether another one does.
func (c *Client) compare(ctx context.Context, n *node, timeout time.Duration) (serves, better bool) {
	state := c.healthOf(ctx, n, timeout)
	if state == serving {
		return true, false
	}
	better = c.anotherServes(ctx, n)
	if better && state == notServing {
		sleep(ctx, confirmAfter)
		serves = c.healthOf(ctx, n, timeout) == serving
	}
	return serves, better && !serves && ctx.Err() == nil
}

// anotherServes asks all other nodes at once, and returns when the first says yes.
func (c *Client) anotherServes(ctx context.Context, than *node) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	others := c.members.order(false)
	answers := make(chan bool, len(others))
	asked := 0
	for _, n := range others {
		if n == than {
			continue
		}
		if c.background(func() { answers <- c.healthOf(ctx, n, firstCheckTimeout) == serving && ctx.Err() == nil }) == nil {
			asked++
		}
	}
	for range asked {
		if <-answers {
			return true
		}
	}
	return false
}

// sleep returns false if the context ended first.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// monitor checks the node of a waiting request until ctx ends or stop is called. It calls move,
// once, if the request should wait at another node. Two checks are at most every apart.
func (c *Client) monitor(ctx context.Context, n *node, every time.Duration, move func(cause error)) (stop func()) {
	if c.members.alone() {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	// Most answers arrive before that, and so need no goroutine.
	first := time.AfterFunc(firstCheck, func() {
		_ = c.background(func() {
			timeout := firstCheckTimeout
			for pause := firstCheck; ctx.Err() == nil; pause = min(2*pause, every) {
				if _, better := c.compare(ctx, n, timeout); better {
					move(errElsewhere)
					return
				}
				timeout = checkTimeout
				sleep(ctx, pause)
			}
		})
	})
	return func() {
		first.Stop()
		cancel()
	}
}

// dependOn registers a stream from the node. move is called, at most once, if the stream should
// come from another node; recheck finds that out.
func (n *node) dependOn(move func(cause error)) (stop func()) {
	d := &dependent{move}
	h := &n.health
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.dependents == nil {
		h.dependents = map[*dependent]struct{}{}
	}
	h.dependents[d] = struct{}{}
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.dependents, d)
	}
}

// recheckQuiet is recheck for a node whose stream is silent: either nothing has changed, or the
// node hangs.
func (c *Client) recheckQuiet(n *node) {
	h := &n.health
	h.mu.Lock()
	soon := time.Since(h.quietCheck) < quietFor
	if !soon {
		h.quietCheck = time.Now()
	}
	h.mu.Unlock()
	if !soon {
		c.recheck(n)
	}
}

// recheck finds out, in the background, whether the streams from a node should move to another one,
// and moves them. As long as the node does not serve and no other does, it goes on checking.
func (c *Client) recheck(n *node) {
	h := &n.health
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.checking || len(h.dependents) == 0 || c.members.alone() {
		return
	}
	h.checking = c.background(func() { c.moveDependents(n) }) == nil
}

func (c *Client) moveDependents(n *node) {
	h := &n.health
	for pause := firstCheck; ; pause = min(2*pause, maxCheckPause) {
		serves, better := c.compare(c.ctx, n, firstCheckTimeout)
		h.mu.Lock()
		if serves || better || len(h.dependents) == 0 || c.ctx.Err() != nil {
			var moving []*dependent
			if better {
				for d := range h.dependents {
					moving = append(moving, d)
				}
				clear(h.dependents)
			}
			h.checking = false
			h.mu.Unlock()
			for _, d := range moving {
				d.move(errElsewhere)
			}
			return
		}
		h.mu.Unlock()
		sleep(c.ctx, pause)
	}
}
