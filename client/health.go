package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"trivet/client/internal/failover"
	"trivet/client/internal/h1"
	"trivet/internal/apijson"
)

// This file supplies package failover with the outcomes of requests and with health checks.

type node = failover.Node

const (
	probeTimeout = time.Second
	// firstCheck is how long a request with a checkInterval waits before its member's health is first checked.
	// maxCheckPause is the longest interval between checks.
	firstCheck    = failover.MinProbePause
	maxCheckPause = failover.MaxProbePause
)

// errFailover cancels a request whose member has failed a health check while another member is ready.
var errFailover = errors.New("member is unavailable; switching to a healthy one")

// noteFailure updates the health of a member, and of the connection to it, after a failed attempt.
func (c *Client) noteFailure(ctx context.Context, n *node, r *request, e *Error, took time.Duration) {
	contextEnded := (ctx.Err() != nil || timeLeft(ctx) <= 0) && e.Code == codeUnavailable
	canceled := contextEnded && timeLeft(ctx) > 0
	longPollTimedOut := r.checkInterval > 0 && (contextEnded || e.timedOut())
	timedOutEarly := contextEnded && took < failover.MinStall || e.timedOut() && took < failover.MinSlow
	switch {
	case errors.Is(e, h1.ErrTooLarge), canceled, longPollTimedOut:
		// These do not indicate a faulty member: a response over the caller's size limit, cancellation by the
		// caller, or the timeout of a request that is expected to be slow, such as a long poll.
	case timedOutEarly:
		c.members.Doubt(n) // the deadline may have been too short for any member
	case e.indicatesFaultyMember():
		state := failover.NotReady
		if e.Code == codeUnavailable {
			state = failover.Silent
		}
		// Drop the connections, unless the member responded and a new connection would reach the same member.
		// Reconnecting would then only add TLS handshakes to its load.
		if !e.memberResponded() || !c.members.Direct(n) {
			r.link.RetireGroup()
			if conn := r.sharedConn; conn != nil && e.stallsSharedConn() {
				_ = c.background(func() { conn.Close() }) // in the background, because closing a TLS connection may block
			}
		}
		c.members.Failed(n, state)
		c.requestDiscovery()
	}
}

// timedOut reports whether the attempt timed out, at the client or at the member.
func (e *Error) timedOut() bool {
	return e.Code == codeTimeout || e.Code == "not_fresh" || errors.Is(e, errSlow)
}

// indicatesFaultyMember reports whether another member might not have failed in this way.
func (e *Error) indicatesFaultyMember() bool {
	switch e.Code {
	case codeUnavailable, codeBadResponse, codeWrongCluster, "draining", "no_leader":
		return true
	}
	return e.timedOut()
}

// memberResponded reports whether the member itself responded that it could not serve the request for now.
func (e *Error) memberResponded() bool {
	return e.Code == codeTimeout || e.Code == "not_fresh" || e.Code == "no_leader"
}

// stallsSharedConn reports whether the other requests on the attempt's connection are likely to be stuck too.
func (e *Error) stallsSharedConn() bool {
	return errors.Is(e, errFailover) || errors.Is(e, errSlow) || e.Code == "no_leader"
}

// noteResponder records which member a request's connection leads to.
func (c *Client) noteResponder(n *node, r *request, resp *http.Response) {
	member := resp.Header.Get("Trivet-Node")
	c.connGroups.Join(r.link, n.URL, member)
	c.members.Responded(n, member)
}

// checkHealth probes a member and returns its state and ID. It uses a separate connection, because waiting
// requests may occupy all regular ones.
func (c *Client) checkHealth(n *node) (failover.State, string) {
	if !c.binding.found.Load() && c.timeline().id() == "" {
		return failover.Silent, "" // a response would bind the client out of order
	}
	if c.members.Unreachable() && !c.warnedUnreachable.Swap(true) {
		c.cfg.Logger.Warn("trivet: the members' advertised addresses are unreachable; using Endpoints. Set DisableDiscovery if they lead to a proxy or load balancer",
			"advertised", n.URL)
	}
	return c.ready(c.ctx, n, &request{probe: true}, probeTimeout)
}

// ready sends r as GET /readyz, and returns the member's state and, if it is ready, its ID. 503 is the only
// HTTP status that counts as "not ready", because a proxy that does not know the path may return another error
// status.
func (c *Client) ready(ctx context.Context, n *node, r *request, timeout time.Duration) (_ failover.State, member string) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	r.method, r.path, r.anyCluster = http.MethodGet, readyPath, true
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

// preconnect opens a connection to a ready member through a load balancer, for net/http to reuse in the long
// poll that follows. On a new connection, the client would not know which member serves the poll until it
// responds, and could not monitor that member.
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
	var doc apijson.Cluster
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

// monitor checks the member's health while a slow request, such as a long poll, is pending, and cancels the
// request if it should fail over. Monitoring begins after firstCheck and ends with ctx. Calling stop before it
// begins prevents it.
func (c *Client) monitor(ctx context.Context, n *node, r *request, cancel context.CancelCauseFunc) (stop func() bool) {
	every, tracker := r.checkInterval, r.tracker
	// Start after a delay, because most responses arrive before a check is needed.
	return time.AfterFunc(firstCheck, func() {
		context.AfterFunc(ctx, c.members.Monitor(n, &failover.Wait{
			Member: tracker.Link().Member(), Every: every, Move: func() { cancel(errFailover) },
			PatientAt: time.Now().Add(probeTimeout), // after that, moving could cost the request its queue position
		}))
		c.members.Doubt(n)
	}).Stop
}
