package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"trivet/client/internal/routebody"
	"trivet/internal/poolkeys"
)

// maxResends is the number of times that an idempotent request is resent after it may have been received. The
// limit keeps a request that crashes its instance from crashing all instances.
const maxResends = 2

var errInstanceReplaced = errors.New("the instance was replaced before it responded")

// destination is where one attempt goes. It counts as in flight until done is called.
type destination struct {
	target *target
	// Instance is the target's state when it was chosen.
	poolkeys.Instance
	// owner is the Trivet-Owner header, or empty if the request has no key.
	owner string
	// replaced is closed when another instance should serve the request.
	replaced <-chan struct{}
	done     func()
	// sent is set once the headers of an idempotent, replayable request have been written. If a reused
	// connection then breaks, http.Transport tries a new one, so even a dial error does not prove that nothing
	// was received.
	sent atomic.Bool
}

// RoundTrip implements http.RoundTripper.
func (t *PoolTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if leavesPool(r) {
		return t.base.RoundTrip(r)
	}
	var key string
	if t.key != nil {
		key = t.key(r)
	}
	body := routebody.NewOutgoing(r)
	defer body.Finish()
	first := time.Now()
	began := first
	var failure error
	for resends := 0; ; {
		to, err := t.await(r, key, began, failure)
		if err != nil {
			return nil, err
		}
		resp, err := t.send(r, body, to)
		// Record the outcome unless the caller canceled the request. A cancellation at the deadline counts as a
		// timeout, because http.Client.Timeout may cancel a request just before its context expires.
		if canceled := r.Context().Err() != nil && timeLeft(r.Context()) > 0; !canceled {
			t.mu.Lock()
			to.target.record(err != nil || resp.StatusCode == http.StatusServiceUnavailable)
			t.mu.Unlock()
		}
		if err == nil {
			return resp, nil
		}
		failure = roundTripError{fmt.Errorf("instance %s of pool %s: %w", to.Address, t.p.name, err)}
		if r.Context().Err() != nil || timeLeft(r.Context()) <= 0 {
			return nil, failure
		}
		t.mu.Lock()
		t.targets.failed(to.target, isDialError(err))
		t.mu.Unlock()
		if !isDialError(err) || to.sent.Load() {
			if resends++; !t.mayResend(resends, first) || !isIdempotent(r) || !body.Replayable() {
				return nil, failure
			}
			began = time.Now() // restart the wait for an instance, since the attempt may have taken long
		}
		if !body.Rewind() {
			return nil, failure
		}
	}
}

// mayResend reports whether a request that began at first may be resent for the nth time. A request may block each
// instance that it reaches, so once it has taken as long as it may wait for an owner, it is not delivered a third time.
// The configuration of trivet pool haproxy has the same rule.
func (t *PoolTransport) mayResend(n int, first time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return n == 1 || n <= maxResends && time.Since(first) < t.routes.MaxWait()
}

// leavesPool reports whether the request follows a redirect to another host than the original one.
func leavesPool(r *http.Request) bool {
	first := r
	for first.Response != nil && first.Response.Request != nil {
		first = first.Response.Request
	}
	// Also compare with the Host header, from which an instance builds absolute redirects.
	return !strings.EqualFold(r.URL.Hostname(), first.URL.Hostname()) && !strings.EqualFold(r.URL.Host, first.Host)
}

// roundTripError exposes the Timeout method of its cause, because url.Error looks for that method only on the
// error that it wraps directly.
type roundTripError struct{ error }

func (e roundTripError) Unwrap() error { return e.error }

func (e roundTripError) Timeout() bool {
	cause, ok := errors.AsType[net.Error](e.error)
	return ok && cause.Timeout()
}

// await waits for a destination. failure is the error of the previous attempt, if any.
func (t *PoolTransport) await(r *http.Request, key string, began time.Time, failure error) (*destination, error) {
	for {
		if t.life.Err() != nil {
			return nil, context.Cause(t.life)
		}
		t.mu.Lock()
		left := t.routes.MaxWait() - time.Since(began)
		var to *destination
		if left > 0 || failure == nil {
			to = t.choose(r, key)
		}
		changed, cause := t.changed, cmp.Or(failure, t.reportErr)
		t.mu.Unlock()
		if to != nil {
			return to, nil
		}
		if left > 0 && r.Context().Err() == nil {
			select {
			case <-changed:
			case <-time.After(min(left, routeRetry)):
			case <-r.Context().Done():
			}
			continue
		}
		err := fmt.Errorf("%w in pool %s", ErrNoInstance, t.p.name)
		if cause != nil {
			// Include the cause as text only, so that the error does not match sentinels such as ErrUnknown,
			// which describe another request.
			err = fmt.Errorf("%w (%v)", err, cause)
		}
		if r.Context().Err() != nil {
			err = fmt.Errorf("%w: %w", err, context.Cause(r.Context()))
		}
		return nil, roundTripError{err}
	}
}

// choose returns a destination, or nil if the request must wait. The caller must hold mu, so that a
// report counts every request that was routed by an earlier view.
func (t *PoolTransport) choose(r *http.Request, key string) *destination {
	if t.targets.stale {
		t.targets.rebuild(t.routes.TTL)
	}
	var to destination
	var partition int
	var token uint64
	if key == "" {
		if to.target = t.targets.pick(); to.target == nil {
			return nil
		}
		to.replaced = to.target.removed.Done()
	} else {
		if t.routes.Partitions == 0 {
			return nil
		}
		partition = PartitionOf(key, t.routes.Partitions)
		part := t.routes.part(partition)
		// If the release is overdue, this view is stale, and the last known owner is the best guess.
		moving := part.releasing && time.Since(part.releasingSince) < t.routes.Handover+time.Second
		if to.target = t.targets.byID[part.owner]; to.target == nil || moving || time.Since(to.target.failedAt) < routeRetry {
			return nil
		}
		to.owner, to.replaced = ownerHeaderValue(t.p.name, partition, part.token), t.routes.replaced(partition, part.token)
		if !isLongLived(r) {
			token = part.token
			t.inFlight[token]++
		}
	}
	to.Instance = to.target.Instance
	to.target.inFlight++
	to.done = sync.OnceFunc(func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if to.target.inFlight--; to.target.inFlight == 0 && to.target.State != poolkeys.Ready {
			notify(t.reportDue)
		}
		if token == 0 {
			return
		}
		if t.inFlight[token]--; t.inFlight[token] == 0 {
			delete(t.inFlight, token)
			if t.routes.part(partition).releasing {
				notify(t.reportDue)
			}
		}
	})
	return &to
}

// send makes one attempt.
func (t *PoolTransport) send(r *http.Request, body *routebody.Outgoing, to *destination) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	done := func() {
		cancel(nil)
		to.done()
	}
	repeatable := isIdempotent(r) && body.Replayable()
	if repeatable {
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { to.sent.Store(true) }})
	}
	out := r.Clone(ctx)
	out.Body, out.Trailer = body.Next(), r.Trailer // the caller fills in trailers while the body is read
	out.Host, out.URL.Host = cmp.Or(r.Host, r.URL.Host), to.Address
	out.Close = out.Close || to.State != poolkeys.Ready
	if out.Header == nil {
		out.Header = http.Header{}
	}
	out.Header.Del(routeHeader)
	if out.Header.Del(ownerHeader); to.owner != "" {
		out.Header.Set(ownerHeader, to.owner)
	}
	// Either the response arrives or the attempt is abandoned, whichever sets decided first.
	var decided atomic.Bool
	if repeatable {
		go abandonOn(ctx, to.replaced, &decided, func() { cancel(errInstanceReplaced) })
	}
	resp, err := t.base.RoundTrip(out)
	if !decided.CompareAndSwap(false, true) {
		if err == nil {
			_ = resp.Body.Close()
		}
		err = errInstanceReplaced
	}
	if err != nil {
		done()
		return nil, err
	}
	resp.Request = r
	tracked := &trackedBody{resp.Body, done}
	if conn, ok := resp.Body.(io.Writer); ok { // the connection was upgraded
		resp.Body = upgradedBody{tracked, conn}
	} else if resp.Body == http.NoBody {
		done()
	} else {
		resp.Body = tracked
	}
	context.AfterFunc(ctx, to.done) // a canceled request is over even if its body is never closed
	return resp, nil
}

// trackedBody calls done when a response body ends or is closed.
type trackedBody struct {
	io.ReadCloser
	done func()
}

func (b *trackedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil {
		b.done()
	}
	return n, err
}

func (b *trackedBody) Close() error {
	defer b.done()
	return b.ReadCloser.Close()
}

// upgradedBody is the connection after a 101 response.
type upgradedBody struct {
	io.ReadCloser
	io.Writer
}

// CloseWrite lets httputil.ReverseProxy forward a half-close.
func (b upgradedBody) CloseWrite() error {
	if conn, ok := b.Writer.(interface{ CloseWrite() error }); ok {
		return conn.CloseWrite()
	}
	return fmt.Errorf("CloseWrite: %w", http.ErrNotSupported)
}
