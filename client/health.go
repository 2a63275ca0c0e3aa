package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"trivet/client/internal/failover"
	"trivet/client/internal/h1"
	"trivet/internal/adminjson"
)

// This file supplies package failover with the outcomes of requests and with health checks.

type node = failover.Node

const (
	probeTimeout = time.Second
	// firstCheck is how long a long poll waits before its node is probed, and maxCheckPause the
	// longest pause between its probes.
	firstCheck    = failover.MinProbePause
	maxCheckPause = failover.MaxProbePause
)

// errFailover ends a request at a member that cannot serve it, because another one can.
var errFailover = errors.New("member is unavailable; switching to a healthy one")

// noteFailure records what a failed attempt says about its node and its connection.
func (c *Client) noteFailure(ctx context.Context, n *node, r *request, e *Error, took time.Duration) {
	ended := (ctx.Err() != nil || timeLeft(ctx) <= 0) && e.Code == codeUnavailable
	switch {
	case errors.Is(e, h1.ErrTooLarge), ended && timeLeft(ctx) > 0, r.checkInterval > 0 && (ended || e.timedOut()):
		// These do not indicate a fault: the caller's limit, the caller's cancellation, or an idle long poll.
	case ended && took < failover.MinStall, e.timedOut() && took < failover.MinSlow:
		c.members.Doubt(n) // the deadline may have been too short for any member
	case e.timedOut(), e.Code == codeUnavailable, e.Code == codeBadResponse, e.Code == codeWrongCluster, e.Code == "draining", e.Code == "no_leader":
		state := failover.NotReady
		if e.Code == codeUnavailable {
			state = failover.Silent
		}
		// Reconnecting to a member that responds would only add TLS handshakes to its load.
		if responds := e.Code == codeTimeout || e.Code == "not_fresh" || e.Code == "no_leader"; !responds || !c.members.Direct(n) {
			r.link.RetireGroup()
			if conn := r.sharedConn; conn != nil && (errors.Is(e, errFailover) || errors.Is(e, errSlow) || e.Code == "no_leader") {
				_ = c.background(func() { conn.Close() }) // TLS may block
			}
		}
		c.members.Failed(n, state)
		c.relearn()
	}
}

// timedOut reports whether the client or the member gave up waiting.
func (e *Error) timedOut() bool {
	return e.Code == codeTimeout || e.Code == "not_fresh" || errors.Is(e, errSlow)
}

// noteResponder records which member a request's connection leads to.
func (c *Client) noteResponder(n *node, r *request, resp *http.Response) {
	member := resp.Header.Get("Trivet-Node")
	c.connGroups.Join(r.link, n.URL, member)
	c.members.Responded(n, member)
}

// checkHealth uses a separate connection, because waiting requests may occupy all others.
func (c *Client) checkHealth(n *node) (failover.State, string) {
	if c.members.Unreachable() && !c.warnedUnreachable.Swap(true) {
		c.cfg.Logger.Warn("trivet: the members' advertised addresses are unreachable; using Endpoints. Set DisableDiscovery if they lead to a proxy or load balancer",
			"advertised", n.URL)
	}
	return c.ready(c.ctx, n, &request{probe: true}, probeTimeout)
}

// ready sends r as GET /readyz. Only 503 means "not ready": a proxy may not know the path.
func (c *Client) ready(ctx context.Context, n *node, r *request, timeout time.Duration) (_ failover.State, member string) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	r.method, r.path = http.MethodGet, readyPath
	resp, e := c.send(ctx, n, r, timeout)
	if e != nil {
		return failover.Silent, ""
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, h1.MaxResponseHeader))
	if _, e := c.timelineOf(r, n, resp); e != nil || resp.StatusCode == http.StatusServiceUnavailable {
		if e != nil || !c.members.Direct(n) {
			r.link.Retire()
		}
		return failover.NotReady, ""
	}
	return failover.Ready, resp.Header.Get("Trivet-Node")
}

// preconnect tries to leave a connection to a known and ready member for net/http to reuse. A long
// poll on a new connection through a load balancer would not know its member.
func (c *Client) preconnect(ctx context.Context, n *node) {
	ctx, cancel := context.WithTimeout(ctx, min(probeTimeout, timeLeft(ctx)/2))
	defer cancel()
	for failed := 0; failed < 3 && ctx.Err() == nil; failed++ {
		if state, _ := c.ready(ctx, n, new(request), c.members.Timeout(n, failover.Write, failed, probeTimeout/2)); state == failover.Ready {
			return
		}
	}
}

// unhealthy implements failover.Prober.Unhealthy.
func (c *Client) unhealthy(n *node) (ids []string) {
	var doc adminjson.Cluster
	r := clusterRequest(&doc)
	r.probe = true
	if c.attempt(c.ctx, n, r, learnTimeout) != nil || doc.Leader == "" {
		return nil
	}
	for _, m := range doc.Members {
		if !m.Healthy || m.Reason != "" {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// monitor cancels a long poll if it should wait at another member. It ends with ctx.
func (c *Client) monitor(ctx context.Context, n *node, r *request, cancel context.CancelCauseFunc) (stop func() bool) {
	every, tracker := r.checkInterval, r.tracker
	// Most responses arrive before the first check.
	return time.AfterFunc(firstCheck, func() {
		context.AfterFunc(ctx, c.members.Monitor(n, &failover.Wait{
			Member: tracker.Link().Member(), Every: every, Move: func() { cancel(errFailover) },
			PatientAt: time.Now().Add(probeTimeout), // by then, moving may cost its place in a queue
		}))
		c.members.Doubt(n)
	}).Stop
}
