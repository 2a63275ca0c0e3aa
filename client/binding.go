package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"trivet/client/internal/failover"
	"trivet/client/internal/h1"
)

// A response from another cluster comes too late to keep a write out of that cluster. So a client with several
// endpoints first searches for its cluster: it probes them in order, and the first to respond binds it (timeline.go).
// After that, a request goes only to a node that is admitted, and any other node is probed first.

// headStart is how long a search waits for one endpoint before it also probes the next.
const headStart = 700 * time.Millisecond

// identityPath is forwarded by any proxy that forwards calls. It has no route, but the error names the cluster.
const identityPath = "/v1/"

var errOnlyProxy = errors.New("only a proxy has responded, and the endpoint last led to another cluster")

// binding is the state of a client's search for its cluster.
type binding struct {
	// found is set once an endpoint has responded, or from the start if there is only one.
	found atomic.Bool

	mu      sync.Mutex
	running *search // nil between searches
	failed  int     // the number of searches that have found nothing
}

// search is one pass over the endpoints, which concurrent calls share.
type search struct {
	done chan struct{}
	// failures has the endpoints that did not respond in time. It may be read once done is closed.
	failures map[*node]*Error
}

// admitted reports whether a request may go to the node without a probe.
func (c *Client) admitted(n *node) bool {
	cluster := n.Cluster.Load()
	return cluster != nil && (*cluster == "" || *cluster == c.timeline().id())
}

// admitEndpoints replaces the search, and lets requests go to all endpoints without a probe.
func (c *Client) admitEndpoints() {
	c.binding.found.Store(true)
	for _, n := range c.members.Endpoints() {
		n.Cluster.Store(new(""))
	}
}

// admit returns an error if r must not be sent to the node now. Nothing of r has been sent then.
func (c *Client) admit(ctx context.Context, n *node, r *request) *Error {
	if r.anyCluster || c.admitted(n) {
		return nil
	}
	failures, err := c.findCluster(ctx)
	if err != nil {
		return r.noResponse(n, true, err)
	}
	e := failures[n]
	if e == nil && !c.admitted(n) {
		if !r.repeatable() { // such a request has no timeout for one attempt
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeoutCause(ctx, readTimeout, errSlow)
			defer cancel()
		}
		e = c.identify(ctx, n)
	}
	if e == nil {
		return nil
	}
	own := *e // the calls that share a search share its errors
	own.op, own.causes = r.op, slices.Clone(e.causes)
	return &own
}

// identify probes the node, and fails if it does not respond, belongs to another cluster, or has none yet.
func (c *Client) identify(ctx context.Context, n *node) *Error {
	if e := c.identifyBy(ctx, n, readyPath); e != nil || n.Cluster.Load() == nil || c.admitted(n) {
		return e
	}
	// The node last named another cluster, and a proxy has answered the probe itself.
	if e := c.identifyBy(ctx, n, identityPath); e != nil || c.admitted(n) {
		return e
	}
	return new(request).noResponse(n, true, errOnlyProxy)
}

// identifyBy is identify for one probe.
func (c *Client) identifyBy(ctx context.Context, n *node, path string) *Error {
	r := &request{method: http.MethodGet, path: path, anyCluster: true}
	resp, e := c.send(ctx, n, r, probeTimeout)
	if e != nil {
		return e
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, h1.MaxResponseHeader))
	if _, e := c.timelineOf(r, n, resp); e != nil {
		r.link.Retire() // behind a load balancer, another connection may reach the right cluster
		return e
	}
	if resp.StatusCode < http.StatusInternalServerError {
		n.Cluster.CompareAndSwap(nil, new("")) // a proxy may hide the header, or answer probes itself
	} else if resp.Header.Get("Trivet-Node") != "" && !c.admitted(n) {
		// Such a member holds a call until it has a leader, and then serves it in whichever cluster it has joined.
		e := r.newError(true)
		e.Code, e.Status, e.Retryable, e.Node = "no_leader", resp.StatusCode, true, nodeName(n, resp.Header)
		e.Detail = "the member has not yet bootstrapped or joined a cluster"
		return e
	}
	return nil
}

// findCluster waits for a search, unless one has succeeded before, and returns its failures.
func (c *Client) findCluster(ctx context.Context) (map[*node]*Error, error) {
	b := &c.binding
	b.mu.Lock()
	if b.found.Load() {
		b.mu.Unlock()
		return nil, nil
	}
	if b.running == nil {
		s, timeout := &search{done: make(chan struct{})}, readTimeout<<min(b.failed, 2)
		if err := c.background(func() { c.search(s, timeout) }); err != nil {
			b.mu.Unlock()
			return nil, err
		}
		b.running = s
	}
	s := b.running
	b.mu.Unlock()
	select {
	case <-s.done:
		return s.failures, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// search runs s and publishes its result. It outlives the call that started it, whose deadline may be shorter than
// a head start.
func (c *Client) search(s *search, timeout time.Duration) {
	var found bool
	s.failures, found = c.probeInOrder(timeout)
	for n := range s.failures {
		c.members.Failed(n, failover.Silent)
	}
	b := &c.binding
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.running = nil; found {
		b.found.Store(true)
	} else {
		b.failed++
	}
	close(s.done)
}

// probeInOrder probes the endpoints until one is admitted. A probe that outlasts its head start stays in the race,
// in case all endpoints are slow.
func (c *Client) probeInOrder(timeout time.Duration) (failures map[*node]*Error, found bool) {
	type result struct {
		n *node
		e *Error
	}
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	endpoints := c.members.Endpoints()
	results := make(chan result, len(endpoints))
	failures = map[*node]*Error{}
	pending := 0
	for i, n := range endpoints {
		failures[n] = new(request).noResponse(n, true, errSlow)
		pending++
		probes.Go(func() {
			ctx, cancel := context.WithTimeoutCause(ctx, timeout, errSlow)
			defer cancel()
			results <- result{n, c.identify(ctx, n)}
		})
		last := i == len(endpoints)-1
		var overdue <-chan time.Time
		if !last {
			overdue = time.After(headStart)
		}
		for waiting := true; waiting; {
			select {
			case <-overdue:
				waiting = false
			case r := <-results:
				if failures[r.n] = r.e; r.e == nil {
					delete(failures, r.n)
				}
				if c.admitted(r.n) {
					return failures, true
				}
				pending--
				waiting = pending > 0 && (last || r.n != n)
			}
		}
	}
	return failures, false
}
