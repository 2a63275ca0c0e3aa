package client

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"trivet/internal/poolkeys"
)

// ErrNoInstance means that a [PoolTransport] found no instance for a request in time. No instance
// has processed the request, unless it is idempotent and was being retried.
var ErrNoInstance = errors.New("trivet: no instance is available")

const (
	// transportPrefix starts the follower ID of every PoolTransport.
	transportPrefix = "transport-"
	// transportTTL is how long drains wait for a transport that has stopped reporting. A transport reports
	// three times in that period, and each report is a write.
	transportTTL = 10 * time.Second
)

// TransportOptions configures a [PoolTransport]. The zero value is valid.
type TransportOptions struct {
	// Key returns a request's routing key, or "" if any instance may serve it. It must not read the
	// body. If Key is nil, no request has a key.
	Key func(*http.Request) string
	// Zone is the caller's zone. Requests without a key go to instances in this zone as long as one of them is
	// healthy.
	Zone string
	// Base sends the requests, with the instance's address as the URL's host. The default is an
	// http.Transport without a proxy. For HTTPS, set one with the service's TLS ServerName.
	Base http.RoundTripper
}

// PoolTransport is an http.RoundTripper that sends requests directly to a pool's instances. The URL's host is
// used only as the Host header. It is safe for concurrent use.
//
// A request without a key goes to the ready instance with the fewest requests in flight for its weight, out of
// at most 16 candidates and preferably in the caller's zone. A request with a key goes only to the key's owner,
// with a Trivet-Owner header, and waits while the partition moves. After the longer of the pool's TTL and
// handover time, plus five seconds, but no sooner than 15 seconds, a waiting request fails with
// [ErrNoInstance].
//
// A request is retried if no connection could be made. An idempotent request (GET, HEAD, OPTIONS, or one with
// an Idempotency-Key header) is also retried, twice at most, if its connection breaks or its instance is
// replaced before responding. That requires Request.GetBody if there is a body. Because a request may block
// each instance that it reaches, the second retry must begin within the time that it may wait for an instance.
// Responses are never retried, whatever their status. Redirects to another host bypass the pool.
//
// After three errors, timeouts or 503 responses in a row, requests without a key avoid an instance if there is
// another. One request tries it after a second, and then after up to 30 seconds.
//
// The transport is a follower of the pool, so drains wait until its response bodies have been read or closed.
// Handovers do too, except for the WebSockets and event streams that [PoolMember.Route] describes. The transport
// keeps its last view while Trivet is unreachable. It needs permission to read the pool.
type PoolTransport struct {
	p    *Pool
	id   string
	key  func(*http.Request) string
	base http.RoundTripper

	life    context.Context
	end     context.CancelCauseFunc
	running sync.WaitGroup
	// reportDue receives a value when a drain or handover may be waiting for a report.
	reportDue chan struct{}

	mu      sync.Mutex
	routes  poolRoutes
	targets targets
	// inFlight counts the requests in flight by the fencing token of their partition.
	inFlight map[uint64]int
	// applied is reported as FollowerReport.Applied, and settled as the revision of Pool.Follow.
	applied, settled uint64
	// changed is closed and replaced when routes changes.
	changed chan struct{}
	// reportErr is the error of the last report, or nil. It is added to ErrNoInstance as a likely cause.
	reportErr error
}

// Transport returns a transport for the pool. It does not wait for Trivet, and the pool need not
// exist yet. The caller must Close it, before closing the client.
func (p *Pool) Transport(opts TransportOptions) *PoolTransport {
	t := &PoolTransport{
		p: p, id: transportPrefix + randomKey()[:12], key: opts.Key, base: opts.Base,
		reportDue: make(chan struct{}, 1), changed: make(chan struct{}), inFlight: map[uint64]int{},
		targets: targets{zone: opts.Zone, byID: map[string]*target{}, lost: map[string]*target{}},
	}
	t.life, t.end = context.WithCancelCause(p.c.ctx)
	if t.base == nil {
		base := newInstanceTransport()
		context.AfterFunc(t.life, base.CloseIdleConnections)
		t.base = base
	}
	// runTracked fails only if the client is closed, which has also ended life.
	t.running.Go(func() { _ = p.c.runTracked(t.follow) })
	t.running.Go(func() { _ = p.c.runTracked(t.keepReporting) })
	return t
}

// Close stops following the pool, so that drains no longer wait for this transport. Requests in
// flight continue, and later ones fail with [ErrClosed].
func (t *PoolTransport) Close() error {
	t.end(ErrClosed)
	t.running.Wait()
	return t.p.Unfollow(context.Background(), t.id)
}

// follow keeps the view up to date.
func (t *PoolTransport) follow() {
	for change := range t.p.changes(t.life) {
		t.mu.Lock()
		// Report early if an instance is draining, has left or is releasing partitions, because a drain or
		// handover may be waiting for the report. Also report early after a resync or a failed report. A join
		// thus costs no write.
		due := change.complete || t.reportErr != nil
		for _, id := range t.routes.apply(change) {
			in := t.routes.Instances[id]
			t.targets.update(id, in)
			due = due || in.State != poolkeys.Ready || in.Releasing > 0
		}
		if len(t.targets.lost) > 0 {
			t.targets.rebuild(t.routes.TTL)
		}
		t.applied = change.revision
		close(t.changed)
		t.changed = make(chan struct{})
		t.mu.Unlock()
		if due {
			notify(t.reportDue)
		}
	}
}

func (t *PoolTransport) keepReporting() {
	for t.life.Err() == nil {
		ctx, cancel := context.WithTimeout(t.life, transportTTL/3)
		settled, report := t.report()
		err := t.p.Follow(ctx, t.id, settled, transportTTL, WithReport(report))
		t.mu.Lock()
		t.reportErr = err
		t.mu.Unlock()
		select {
		case <-t.reportDue:
		case <-ctx.Done():
		}
		cancel()
	}
}

func (t *PoolTransport) report() (settled uint64, _ FollowerReport) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := FollowerReport{Applied: t.applied, Moving: []int{}}
	for _, id := range slices.Sorted(maps.Keys(t.targets.byID)) {
		if in := t.targets.byID[id]; in.State != poolkeys.Ready && in.inFlight > 0 {
			r.Busy = append(r.Busy, id)
		}
	}
	for i, part := range t.routes.parts {
		if part.releasing && t.inFlight[part.token] > 0 {
			r.Moving = append(r.Moving, i)
		}
	}
	if len(r.Busy) == 0 {
		t.settled = t.applied
	}
	return t.settled, r
}

// notify signals a channel of capacity 1 without blocking.
func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
