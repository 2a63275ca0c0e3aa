package client

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"time"
	"unicode/utf8"

	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
)

// Lock acquisition
//
// A lock's queue is replicated state, in log order, so it survives the loss of any member. Each request has its
// own idempotency key, so a retry finds its position in the queue and never acquires the lock twice. The
// position of a crashed process must expire, or it would later hold the lock for a TTL. A wait is therefore
// split into requests of about one TTL. Each has a new key, and takes over the position of its predecessor
// while that is still waiting (the continues field).
//
// docs/reference/client-protocols.md has the steps for other clients.
const (
	// Bounds on the wait of one request. The cluster retains an idempotency key for ten minutes.
	minLockRequestWait = 4 * time.Second
	maxLockRequestWait = 5 * time.Minute
	// enqueueTimeout is the initial time limit for a member to commit a lock request whose queue position a
	// later request will take over (untilContinued).
	enqueueTimeout = 1500 * time.Millisecond
	// minOverlap is the time that a lock request's successor needs to take over its queue position. The first
	// failed attempt of a request never postpones the successor to later than minOverlap before the request's
	// wait ends.
	minOverlap = 400 * time.Millisecond
	// leavingWait is the longest wait of a request with LeaveWithConnection. Such a request has no idempotency
	// key, and leaves the queue when its connection closes.
	leavingWait = time.Hour
	// lockRetryWindow is how long one request may be retried. It stays below the ten minutes for which its idempotency
	// key is retained, because the cluster measures those on its own clock.
	lockRetryWindow = 8 * time.Minute
	// lockAttemptTimeout is how long the client waits for one member, which normally responds only when the lock is
	// granted. Health checks detect a hung member sooner (health.go); switching members periodically covers the
	// faults that they miss.
	lockAttemptTimeout = 20 * time.Second

	// forever is a wait that is limited only by the context.
	forever = 100 * 365 * 24 * time.Hour

	defaultLockTTL = 10 * time.Second
	maxOwnerBytes  = 1024
)

// Lock acquires the named lock, waiting in FIFO order until ctx is done or the limit set by [WithWait] is
// reached. The lock is then renewed in the background, independently of ctx, until Unlock is called or the
// client is closed.
//
// If the lock does not become free in time, Lock returns [ErrLocked] and sets Error.Holder. The last tenth of
// the context's time, up to 100 ms, is reserved for that response. If it arrives later, as is common with
// deadlines of a few milliseconds, the error matches [ErrUnknown] and the context's error. The caller does not
// hold the lock in that case and need not call Resolve. If ctx has no deadline, and for Config.Timeout every
// member is unreachable or refuses the request, Lock returns [ErrUnavailable].
//
// If ctx is done or the client is closed during the wait, the request is removed from the queue in the
// background, and Close waits for the removal. If the process or client stops before the removal, the request
// may still be granted and then holds the lock until its TTL expires. Such requests expire after one TTL, or 4
// seconds if that is longer, so together they delay the lock by about that long; see also [LeaveWithConnection].
func (c *Client) Lock(ctx context.Context, name string, opts ...LockOption) (*Lock, error) {
	p := params{ttl: defaultLockTTL}
	for _, o := range opts {
		o.toLock(&p)
	}
	a := &acquisition{c: c, op: "lock " + quoteShort(name), name: name, ttl: roundTTL(p.ttl), owner: p.owner, leaves: p.leaves}
	if e := firstOf(checkLockName(a.op, name), checkTTL(a.op, p.ttl), p.checkLock(a.op)); e != nil {
		return nil, e
	}
	// Wait slightly less than the context allows, so that the cluster dequeues the request itself and its
	// response arrives before the deadline.
	wait := min(timeLeft(ctx), forever)
	wait -= min(wait/10, 100*time.Millisecond)
	if p.hasWait {
		wait = min(wait, p.wait)
	}
	a.until = time.Now().Add(wait)
	if c.track() == nil { // fails only if the client is closed; the request then fails too, and leaves nothing to undo
		defer c.running.Done()
	}
	return a.run(ctx)
}

// TryLock acquires the named lock without waiting. If the lock is held, TryLock returns [ErrLocked]
// and sets Error.Holder.
func (c *Client) TryLock(ctx context.Context, name string, opts ...LockOption) (*Lock, error) {
	return c.Lock(ctx, name, append(opts[:len(opts):len(opts)], WithWait(0))...)
}

func (p *params) checkLock(op string) *Error {
	switch {
	case p.wait < 0:
		return refusal(op, trivetpb.Code_BAD_REQUEST, "wait must not be negative")
	case len(p.owner) > maxOwnerBytes:
		return refusal(op, trivetpb.Code_BAD_REQUEST, "owner is %d bytes long; the maximum is %d", len(p.owner), maxOwnerBytes)
	case !utf8.ValidString(p.owner):
		return refusal(op, trivetpb.Code_BAD_REQUEST, "owner is not valid UTF-8")
	}
	return nil
}

// acquisition is the state of one Lock call, which may span several requests.
type acquisition struct {
	c        *Client
	op, name string
	ttl      time.Duration
	owner    string
	// leaves is set by LeaveWithConnection. The requests then have no idempotency keys.
	leaves bool
	// until is when the wait ends, unless the context ends first.
	until time.Time
	// served is when a member last served any request of the call; see request.served.
	served time.Time
}

// errContinued ends the wait of a lock request when the next request is due to take over its queue position.
var errContinued = errors.New("superseded by the next request, which keeps the queue position")

// waits reports whether there is time left to wait. The API counts waits in whole milliseconds.
func (a *acquisition) waits(ctx context.Context) bool {
	return ctx.Err() == nil && time.Until(a.until) >= time.Millisecond
}

// nextWait returns how long the next request may wait.
func (a *acquisition) nextWait() time.Duration {
	most := min(max(a.ttl, minLockRequestWait), maxLockRequestWait)
	if a.leaves {
		most = leavingWait
	}
	return max(min(most, time.Until(a.until)), 0).Truncate(time.Millisecond)
}

func (a *acquisition) run(ctx context.Context) (*Lock, error) {
	_, deadline := ctx.Deadline()
	var before *lockRequest // the request whose position the next one takes over
	for round := 0; ; round++ {
		if before == nil {
			a.served = time.Now()
		}
		req := a.newRequest(a.nextWait(), deadline, before)
		lock, err := req.run(ctx)
		if before != nil && req.failedEarly(err) {
			before.undo() // req may have failed before taking over the earlier position
		}
		before = nil
		switch {
		case err == nil:
			return lock, nil
		case errors.Is(err, errContinued): // if ctx has ended meanwhile, the next iteration undoes req
			before, round = req, -1
			continue
		case a.leaves && errors.Is(err, errFailover) && ctx.Err() == nil:
			// The member is hung, and the request left the queue with its connection. Retry even if the call
			// does not wait: no member has reported that the lock is held.
		case !a.waits(ctx):
			return nil, err
		case errors.Is(err, ErrLocked), errors.Is(err, ErrGuardFailed), req.retryWindowExpired():
			// Either this request timed out before the call did, or the lock was granted and lost again before
			// the client learned of it.
		case a.leaves && errors.Is(err, ErrUnknown) && errors.Is(err, ErrUnavailable):
			// The request left the queue with its connection.
		default:
			return nil, err
		}
		// Avoid a busy loop if the cluster responds immediately instead of queueing the request.
		if !a.pause(ctx, round) {
			return nil, err
		}
	}
}

// pause backs off like retryPause, and reports whether ctx is still live. Close interrupts the backoff, and the
// next request then fails with ErrClosed.
func (a *acquisition) pause(ctx context.Context, round int) bool {
	if open, detach, err := a.c.attach(ctx); err == nil {
		defer detach()
		a.c.retryPause(open, round, 0)
	}
	return ctx.Err() == nil
}

// lockRequest is one request for the lock.
type lockRequest struct {
	*acquisition
	r     *request
	key   string // the idempotency key; empty for none
	wait  time.Duration
	began time.Time
	held  LockHolder // the grant; set once the lock is held
	// continues is set if the request takes over an earlier request's queue position. The lock may then have
	// been granted before this request was sent.
	continues bool
}

func (a *acquisition) newRequest(wait time.Duration, deadline bool, before *lockRequest) *lockRequest {
	if before != nil {
		wait = max(wait, time.Millisecond)
	}
	k := &lockRequest{acquisition: a, wait: wait, began: time.Now()}
	k.r = &request{op: a.op, method: http.MethodPost, path: lockPath(a.name), write: true}
	if wait > 0 {
		k.r.noTimeout, k.r.longPoll, k.r.nodeTimeout = true, true, lockAttemptTimeout
		k.r.addedDeadline = !deadline
	}
	if wait > 0 || a.leaves {
		// A slow response does not trigger a retry here: a waiting request is expected to be slow, and one
		// without a key cannot be retried. Probe the member's health instead, several times per TTL, because
		// the TTL starts when the lock is granted.
		k.r.checkInterval = max(min(a.ttl/3, maxCheckPause), firstCheck)
	}
	continues := ""
	if before != nil {
		continues, k.continues = before.key, true
	}
	k.r.setJSON(apijson.Acquire{TTL: new(apijson.Duration(a.ttl)), Wait: new(apijson.Duration(wait)), Owner: a.owner, Continues: apijson.UnlessZero(continues)})
	if !a.leaves {
		k.key = randomKey()
		_ = k.r.identify([]IdempotencyOption{WithIdempotencyKey(k.key)}) // a random key is valid
	}
	k.r.decode = func(ans *response) error {
		var doc apijson.HeldLock
		if err := decodeJSON(ans, &doc); err != nil {
			return err
		}
		if doc.Token == 0 || doc.Lease == 0 || doc.TTL <= 0 {
			return missing("token, lease or ttl")
		}
		k.held = holderOf(doc.Holder)
		return nil
	}
	return k
}

// randomKey returns a unique idempotency key.
func randomKey() string { return rand.Text() }

// retryWindowExpired reports whether it is too late to retry the request.
func (k *lockRequest) retryWindowExpired() bool { return time.Since(k.began) >= lockRetryWindow }

// failedEarly reports whether the request failed with err before it got the lock or completed its wait.
func (k *lockRequest) failedEarly(err error) bool {
	return k.held.Token == 0 && !errors.Is(err, ErrLocked) && !errors.Is(err, errContinued)
}

// run sends the request. If it fails but may have acquired the lock, or may still do so, it is undone in the
// background. That is unnecessary if a successor takes over its queue position or it leaves the queue with its
// connection.
func (k *lockRequest) run(ctx context.Context) (*Lock, error) {
	requestCtx := ctx
	if k.r.noTimeout {
		// Allow for the wait in the queue, plus the usual Config.Timeout for the response.
		var cancel context.CancelFunc
		least := k.wait + k.c.cfg.Timeout
		if !k.leaves {
			least = min(lockRetryWindow, min(maxLockRequestWait, k.until.Sub(k.began))+k.c.cfg.Timeout)
		}
		requestCtx, cancel = context.WithTimeout(ctx, least)
		defer cancel()
		if !k.leaves && time.Until(k.until).Truncate(time.Millisecond) > k.wait {
			requestCtx, cancel = k.untilContinued(requestCtx)
			defer cancel()
		}
	}
	k.r.served = &k.served
	err := k.c.do(requestCtx, k.r)
	k.r.served = nil // undo repeats the request in the background, with a timeout of its own
	if err != nil {
		if errors.Is(err, ErrUnknown) && !k.leaves && !errors.Is(err, errContinued) {
			k.undo()
		}
		return nil, err
	}
	sent := k.began
	if k.continues || time.Since(sent) > k.held.TTL/3 {
		// The TTL started when the lock was granted, possibly long ago or before this request. Renew it to get
		// a known deadline.
		_, sent, err = raceRenewal(ctx, k.held.TTL, func(ctx context.Context, nodeTimeout time.Duration) (struct{}, error) {
			return struct{}{}, k.c.keepLock(ctx, k.name, k.held.Token, nodeTimeout)
		})
		if err != nil {
			k.c.releaseInBackground(k.name, k.held.Token)
			return nil, err
		}
	}
	lock, err := k.c.locked(ctx, k.name, k.held, sent)
	if err != nil {
		k.c.releaseInBackground(k.name, k.held.Token)
	}
	return lock, err
}

// untilContinued returns a context that ends when the next request should take over this request's queue
// position. A takeover requires this request to be committed, and the only evidence of that is that the
// member's timeout has passed without an error. That timeout is therefore short, and each failure postpones the
// takeover. Postponing is safe, because queue positions do not expire during an outage.
func (k *lockRequest) untilContinued(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	due := k.began.Add(k.wait - min(k.wait*2/5, time.Minute))
	timer := time.AfterFunc(time.Until(due), func() { cancel(errContinued) })
	r, timeout := k.r, enqueueTimeout
	allow := func(d time.Duration) { r.nodeTimeout, r.grace = d, lockAttemptTimeout-d }
	if k.continues {
		allow(timeout)
	} else { // first request: no earlier queue position is about to expire, so allow more time
		allow(min(k.wait*2/5, lockAttemptTimeout))
	}
	r.onFailure = func(e *Error) {
		if e.Code == codeTimeout { // the cluster may just be slow
			timeout = min(timeout*5/4, lockAttemptTimeout)
		}
		allow(timeout)
		delay := maxRetryPause + timeout
		if r.failedAttempts == 0 { // a single failure is probably not an outage, during which positions would not expire
			delay = min(delay, k.wait-minOverlap-time.Since(k.began))
		}
		timer.Reset(max(time.Until(due), delay))
	}
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

// undo dequeues a request whose outcome is unknown, or releases the lock if it was granted. It runs in the
// background.
//
// A new request with the minimum wait takes over the position and times out. The takeover has no effect if the
// original request is still in flight, so undo then retries the original. Because it is applied at most once,
// the retry either reports that the position is gone or waits for the lock, which undo then releases.
func (k *lockRequest) undo() {
	requests := []*lockRequest{k}
	if k.wait > 0 {
		requests = []*lockRequest{k.newRequest(time.Millisecond, false, k), k}
	}
	k.c.undos.start(max(lockRetryWindow-time.Since(k.began), k.c.cfg.Timeout), func(ctx context.Context) {
		for _, req := range requests {
			if k.c.run(ctx, req.r) == nil {
				_ = k.c.run(ctx, releaseRequest(k.name, req.held.Token))
			}
		}
	})
}
