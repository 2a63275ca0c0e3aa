package client

import (
	"context"
	"net"
	"net/http"
	"strconv"
	"time"

	"trivet/client/internal/routebody"
)

const (
	// routeHeader is in forwarded requests. It has the token of the ownership for which they were
	// forwarded.
	routeHeader = "Trivet-Routed"
	// notOwnerHeader is in the answer of an instance that does not own the partition (any more) and
	// has done nothing.
	notOwnerHeader = "Trivet-Not-Owner"
	// routeTimeout is how long a request waits for an owner: a little longer than a handover.
	routeTimeout = 15 * time.Second
	// routeRetry is how soon an owner that does not answer is tried again if no other is known.
	routeRetry = 50 * time.Millisecond
	// routeQuiet: if no request was forwarded to a leaving instance for this long, the others know
	// that it is leaving.
	routeQuiet = 250 * time.Millisecond
)

type ownershipKey struct{}

// OwnershipOf returns the ownership with which Route serves a request; nil if there is none.
func OwnershipOf(ctx context.Context) *Ownership {
	o, _ := ctx.Value(ownershipKey{}).(*Ownership)
	return o
}

// Route returns a handler that has each request served by the instance that owns its key. It is for
// load balancers that cannot find the owner themselves. key returns the key of a request, empty if
// any instance may serve it.
//
// If this instance owns the partition, next serves the request; OwnershipOf finds the ownership in
// its context. Otherwise the request is forwarded to the owner. While a partition moves from one
// owner to the next, its requests wait, usually for some milliseconds.
//
// A request is forwarded with the path and query that its caller sent (Request.RequestURI), so
// Instance.Address must serve the same handlers as the way in. The request passes them, and key, at
// both instances. key must leave the body to be read: Request.FormValue does not.
//
// A body of up to 256 KiB is read to its end and kept, so that it can be sent again. A longer one is
// streamed, as is one of unknown length that comes over HTTP/1 with "Expect: 100-continue".
//
// Forwarded requests have the header Trivet-Routed. The load balancer must remove it from requests
// that come from outside.
//
// If an owner breaks off, the request is sent again if nothing of it was sent, or if a repeat does
// no harm. That is so for GET, HEAD and OPTIONS, and for requests with an Idempotency-Key, which
// the service must pass on with its writes. Such a harmless request is also sent again if its owner
// does not answer and meanwhile loses the partition. Both need a kept body. Otherwise the answer is
// 502. It is 503 if the partition had no owner for 15 s.
func (m *PoolMember) Route(next http.Handler, key func(*http.Request) string) http.Handler {
	transport := &http.Transport{
		DialContext:         (&net.Dialer{Timeout: 2 * time.Second}).DialContext,
		MaxIdleConnsPerHost: 64,
		IdleConnTimeout:     time.Minute,
		DisableCompression:  true, // only the caller asks for an encoding
	}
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

// closeIfLeaving has the connection closed after the answer if this instance is leaving.
func (m *PoolMember) closeIfLeaving(w http.ResponseWriter) {
	select {
	case <-m.leaving:
		w.Header().Set("Connection", "close")
	default:
	}
}

// routing is one request on its way to the owner.
type routing struct {
	m    *PoolMember
	next http.Handler
	// transport reuses connections, fresh does not.
	transport, fresh http.RoundTripper
	w                http.ResponseWriter
	r                *http.Request
	key              string
	// body is nil until the request is forwarded.
	body *routebody.Body
}

func (t *routing) serve() {
	ctx, cancel := context.WithTimeout(t.r.Context(), routeTimeout)
	defer cancel()
	for {
		if own, ok := t.m.Owner(t.r.Context(), t.key); ok {
			defer own.Done()
			t.serveAs(own)
			return
		}
		owner, changed := t.m.ownerOf(t.key)
		if t.handOn(owner) {
			return
		}
		retry := time.NewTimer(routeRetry)
		select {
		case <-changed:
		case <-retry.C:
		case <-ctx.Done():
			retry.Stop()
			t.w.Header().Set("Retry-After", "1")
			http.Error(t.w, "nobody owns the partition of this request at the moment", http.StatusServiceUnavailable)
			return
		}
		retry.Stop()
	}
}

// serveAs serves the request here.
func (t *routing) serveAs(own *Ownership) {
	r := t.r
	if t.body != nil {
		r = t.body.Attach(r)
	}
	t.next.ServeHTTP(t.w, r.WithContext(context.WithValue(own.Context(), ownershipKey{}, own)))
}

// handOn forwards or refuses a request that this instance cannot serve. It returns false if the
// request should wait for news about the owner.
//
// A former owner refuses a request, so that the sender tries the next owner. If the sender may be
// unable to send the body again, the former owner forwards it instead, until it has left the pool.
func (t *routing) handOn(owner poolOwner) bool {
	from := t.r.Header.Get(routeHeader)
	if from == "" {
		return owner.address != "" && t.forward(owner)
	}
	token, _ := strconv.ParseUint(from, 10, 64)
	switch {
	case owner.token < token || owner.token == token && owner.mine:
		return false // the sender knows more than this instance so far
	case routebody.MayBeStreamed(t.r) && t.m.life.Err() == nil:
		// With each step the token grows, so no request goes in a circle.
		return owner.token > token && owner.address != "" && t.forward(owner)
	}
	t.w.Header().Set(notOwnerHeader, "true")
	http.Error(t.w, "this instance does not own the partition", http.StatusMisdirectedRequest)
	return true
}
