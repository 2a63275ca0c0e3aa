package client

import (
	"context"
	"net/http"
	"strconv"
	"sync"
	"time"

	"trivet/internal/apijson"
)

// Lock is a distributed lock acquired with [Client.Lock] or [Client.TryLock]. It is held until it
// is unlocked or lost. It is safe for concurrent use.
type Lock struct {
	c    *Client
	name string
	held LockHolder
	k    *keeper

	mu       sync.Mutex
	unlocked bool
	err      error // result of the first Unlock
}

// Name returns the lock's name.
func (l *Lock) Name() string { return l.name }

// Token returns the fencing token, which increases with each holder. An external system can exclude
// former holders by rejecting lower tokens.
func (l *Lock) Token() uint64 { return l.held.Token }

// Lease returns the ID of the lock's lease. Keys attached to it are deleted when the lock is
// released or lost.
func (l *Lock) Lease() uint64 { return l.held.Lease }

// Guard returns an option that applies a write only while this lock is held. See [WithGuard].
func (l *Lock) Guard() GuardOption { return WithGuard(l.name, l.held.Token) }

// Context returns a context for work that requires the lock. It is canceled when the lock is
// released, when it is or may be lost, or when the client is closed; context.Cause returns the same
// reason as Err. It inherits the values, but not the cancellation, of the context passed to Lock.
//
// The client detects a possible loss without contacting the cluster. It measures the TTL on the
// local monotonic clock from when it sent the last successful renewal, less a safety margin: a
// tenth of the TTL up to one second, or a thousandth for very long TTLs. The work therefore has
// that margin to stop before the lock can pass to another holder. This does not protect a process
// or machine that is suspended; use [Lock.Guard] for that.
func (l *Lock) Context() context.Context { return l.k.life }

// Lost is shorthand for Context().Done().
func (l *Lock) Lost() <-chan struct{} { return l.k.life.Done() }

// Err returns nil while the lock is held, [ErrLockLost] once it is or may be lost, and another
// error after Unlock or Close. Err reads the clock, so it may report a loss slightly before Lost
// does.
func (l *Lock) Err() error { return l.k.err() }

// Unlock releases the lock to the next waiter and deletes the keys attached to its lease. It retries until ctx
// is done, or for Config.Timeout if ctx has no deadline. Even if ctx has ended, it tries for 1.5 seconds, so it
// can be deferred. It returns [ErrGuardFailed] if the lock was already lost. Even if Unlock fails, renewal stops
// and the lock expires after its TTL.
//
// Later calls return the result of the first.
func (l *Lock) Unlock(ctx context.Context) error {
	l.k.stop()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.unlocked {
		l.unlocked = true
		r := releaseRequest(l.name, l.held.Token)
		l.err = l.c.release(ctx, func(ctx context.Context) error { return l.c.do(ctx, r) })
		if l.err == nil {
			l.c.caches.wroteKeys(All(), r.timeline, r.revision) // any key may be attached to its lease
		}
	}
	return l.err
}

// releaseRequest returns a request that releases the lock held with token. An idempotency key makes it safe to
// retry.
func releaseRequest(name string, token uint64) *request {
	r := &request{op: "unlock " + quoteShort(name), method: http.MethodDelete, path: lockPath(name), write: true}
	expectJSON(r, "released", func(j *apijson.Done) bool { return j.Released })
	r.query.add("token", strconv.FormatUint(token, 10))
	_ = r.identify([]IdempotencyOption{WithIdempotencyKey(randomKey())}) // a random key is valid
	return r
}

// releaseInBackground releases, in the background, a lock that was acquired but not returned to the caller. If that fails,
// the lock expires after its TTL.
func (c *Client) releaseInBackground(name string, token uint64) {
	c.undos.start(c.cfg.Timeout, func(ctx context.Context) { _ = c.run(ctx, releaseRequest(name, token)) })
}

// keepLock renews the lock's TTL.
func (c *Client) keepLock(ctx context.Context, name string, token uint64, nodeTimeout time.Duration) error {
	r := &request{op: "keep alive " + describeLock(name), method: http.MethodPut, path: lockPath(name), write: true, idempotent: true, nodeTimeout: nodeTimeout}
	r.setJSON(apijson.LockRenewal{Token: &token})
	expectJSON(r, "token", func(j *apijson.HeldLock) bool { return j.Token == token })
	return c.do(ctx, r)
}

// locked returns a Lock for an acquired lock and starts renewing it. sent is when the request that last started
// the lock's TTL was sent. values is the parent of the lock's context, but does not cancel it.
func (c *Client) locked(values context.Context, name string, held LockHolder, sent time.Time) (*Lock, error) {
	l := &Lock{c: c, name: name, held: held}
	l.k = &keeper{
		op: "hold " + describeLock(name), lost: codeLockLost, ttl: held.TTL,
		renew: func(ctx context.Context, nodeTimeout time.Duration) error {
			return c.keepLock(ctx, name, held.Token, nodeTimeout)
		},
	}
	if err := l.k.start(c, context.WithoutCancel(values), sent); err != nil {
		return nil, err
	}
	return l, nil
}
