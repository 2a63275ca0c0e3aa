package client

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"trivet/client/internal/routebody"
	"trivet/internal/dial"
)

const (
	// routeHeader marks a forwarded request. Its value is the fencing token of the ownership that the sender
	// targeted.
	routeHeader = "Trivet-Routed"
	// notOwnerHeader marks the response of an instance that does not own the partition and has not processed
	// the request.
	notOwnerHeader = "Trivet-Not-Owner"
	// ownerHeader passes the pool, partition and fencing token to the owner, which guards its writes with them.
	ownerHeader = "Trivet-Owner"
	// routeRetry is the delay before retrying an unresponsive owner if no new owner is known.
	routeRetry = 50 * time.Millisecond
	// routeQuiet is how long a leaving instance must receive no forwarded request before it assumes that its
	// peers know of the drain.
	routeQuiet = 250 * time.Millisecond
)

type ownershipKey struct{}

// OwnershipOf returns the ownership under which Route is serving a request, or nil.
func OwnershipOf(ctx context.Context) *Ownership {
	o, _ := ctx.Value(ownershipKey{}).(*Ownership)
	return o
}

// Route returns a handler that routes each request to the instance that owns its key, for load balancers that
// cannot do so themselves. The key function returns a request's key, or "" if any instance may serve it. It
// must not consume the body, as Request.FormValue does.
//
// If this instance owns the partition, next serves the request and can call [OwnershipOf]. Otherwise the
// request is forwarded to the owner. During a handover, requests wait, typically for a few milliseconds.
//
// A handover waits for the requests in flight, except for upgraded connections, such as WebSockets, and for GET
// requests whose Accept header starts with text/event-stream. Their context is canceled as soon as the partition
// must move, and the handler should then close the connection, so that the caller reconnects to the next owner.
// Any other handler that may wait for long should return when [Ownership.Moving] is closed.
//
// Forwarding preserves Request.RequestURI, so Instance.Address must serve the same handler chain, and the chain
// runs on both instances. Forwarded requests carry the Trivet-Routed header, which the load balancer must strip
// from external requests. Forwarding uses plain HTTP/1.1, removes hop-by-hop headers, and adds X-Forwarded-For,
// X-Forwarded-Host and X-Forwarded-Proto.
//
// Bodies of up to 256 KiB are buffered for retries. Larger bodies are streamed, as are HTTP/1 bodies of unknown
// length with "Expect: 100-continue". If a request has that header, net/http closes its body when the response
// starts, so a handler that responds before it reads the body must first write status 100. Its caller must not
// wait for that response in the middle of the body, because net/http then delays the response until more arrives.
//
// If the owner fails, a request is retried if none of it was sent, or if it is idempotent and its body is
// buffered. Idempotent requests are GET, HEAD, OPTIONS and those with an Idempotency-Key header, which the
// service must pass on to its writes. They are also retried if an unresponsive owner loses the partition. Other
// failures result in status 502. A request that waits for an owner gets status 503 after the longer of the
// pool's TTL and handover time, plus five seconds, but no sooner than 15 seconds.
func (m *PoolMember) Route(next http.Handler, key func(*http.Request) string) http.Handler {
	transport := newInstanceTransport()
	transport.DisableCompression = true // only the caller may request an encoding
	// A leaving instance may close its connections at any moment, so each request to it gets a new
	// one.
	fresh := transport.Clone()
	fresh.DisableKeepAlives = true
	context.AfterFunc(m.life, transport.CloseIdleConnections)
	m.routing.Do(func() { _ = m.p.c.background(m.followPool) })
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		m.closeIfLeaving(w)
		if r.Header.Get(routeHeader) != "" {
			now := time.Now()
			m.lastRouted.Store(&now)
		}
		k := key(r)
		if k == "" {
			next.ServeHTTP(w, r)
			return
		}
		route := &routing{m: m, next: next, transport: transport, fresh: fresh, w: w, r: r, key: k}
		route.serve()
	})
}

// newInstanceTransport returns a transport for requests to a pool's instances.
func newInstanceTransport() *http.Transport {
	dialer := dial.New(context.Background())
	return &http.Transport{
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
			defer cancel()
			return dialer.DialContext(ctx, network, address)
		},
		MaxIdleConnsPerHost: 64,
		IdleConnTimeout:     time.Minute,
	}
}

func ownerHeaderValue(pool string, partition int, token uint64) string {
	return pool + "/" + strconv.Itoa(partition) + "=" + strconv.FormatUint(token, 10)
}

// isLongLived reports whether the request opens a connection that a handover must not wait for. The configuration
// of trivet pool haproxy has the same rule. An offer of HTTP/2 or TLS does not count, because the HTTP clients of
// Java and Apache add one to ordinary requests.
func isLongLived(r *http.Request) bool {
	upgrade := strings.ToLower(r.Header.Get("Upgrade"))
	if upgrade != "" && !strings.HasPrefix(upgrade, "h2") && !strings.HasPrefix(upgrade, "tls/") {
		return true
	}
	return cmp.Or(r.Method, http.MethodGet) == http.MethodGet && strings.HasPrefix(strings.ToLower(r.Header.Get("Accept")), "text/event-stream")
}

// closeIfLeaving sets "Connection: close" if this instance is draining or drained.
func (m *PoolMember) closeIfLeaving(w http.ResponseWriter) {
	if m.Drained() {
		w.Header().Set("Connection", "close")
	}
}

// routing is the state of one request being routed to its owner.
type routing struct {
	m    *PoolMember
	next http.Handler
	// transport reuses connections, fresh does not.
	transport, fresh http.RoundTripper
	w                http.ResponseWriter
	r                *http.Request
	key              string
	// body is nil until the first attempt to forward the request.
	body *routebody.Body
}

func (t *routing) serve() {
	for began := time.Now(); ; {
		if own, ok := t.m.Owner(t.r.Context(), t.key); ok {
			defer own.Done()
			if isLongLived(t.r) {
				defer own.endWhenMoving()()
			}
			t.serveAs(own)
			return
		}
		owner, changed := t.m.ownerOf(t.key)
		if t.forwardOrReject(owner) {
			return
		}
		select {
		case <-changed:
		case <-time.After(routeRetry):
		case <-t.r.Context().Done():
		}
		t.m.mu.Lock()
		maxWait := t.m.routes.MaxWait()
		t.m.mu.Unlock()
		// Once the membership has ended, this instance learns of no new owner.
		if t.r.Context().Err() != nil || t.m.life.Err() != nil || time.Since(began) >= maxWait {
			t.w.Header().Set("Retry-After", "1")
			http.Error(t.w, "the partition for this request currently has no owner", http.StatusServiceUnavailable)
			return
		}
	}
}

// serveAs serves the request locally under the given ownership.
func (t *routing) serveAs(own *Ownership) {
	r := t.r
	if t.body != nil {
		r = t.body.Attach(r)
	}
	t.next.ServeHTTP(t.w, r.WithContext(context.WithValue(own.Context(), ownershipKey{}, own)))
}

// forwardOrReject forwards or rejects a request that this instance cannot serve. It returns false if the request should
// wait for an ownership change.
//
// A former owner rejects a forwarded request, so that the sender tries the next owner. If the sender may be
// unable to resend the body, the former owner forwards it instead, until it has left the pool.
func (t *routing) forwardOrReject(owner poolOwner) bool {
	from := t.r.Header.Get(routeHeader)
	if from == "" {
		return owner.address != "" && t.forward(owner)
	}
	token, _ := strconv.ParseUint(from, 10, 64)
	switch {
	case owner.token < token || owner.token == token && owner.mine:
		return false // the sender's view is newer, so wait for this instance to catch up
	case routebody.MayBeStreamed(t.r) && t.m.life.Err() == nil:
		// The token increases with each hop, which prevents forwarding loops.
		return owner.token > token && owner.address != "" && t.forward(owner)
	}
	t.w.Header().Set(notOwnerHeader, "true")
	http.Error(t.w, "this instance does not own the partition", http.StatusMisdirectedRequest)
	return true
}
