package client

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"
)

// Lock is a lock that was acquired by Client.Lock or TryLock. It is held until Unlock, or until it
// is lost. Its methods may be called by any number of goroutines.
type Lock struct {
	c    *Client
	name string
	held LockHolder
	k    *keeper

	mu       sync.Mutex
	unlocked bool
	err      error // of Unlock
}

// Name returns the lock's name.
func (l *Lock) Name() string { return l.name }

// Token returns the fencing token. Each holder of a lock has a greater one than all before it.
// Another system that refuses lower tokens is safe from writes of earlier holders.
func (l *Lock) Token() uint64 { return l.held.Token }

// Lease returns the id of the lease that the lock is held by. Keys attached to it (WithLease) are
// deleted when the lock is unlocked or lost.
func (l *Lock) Lease() uint64 { return l.held.Lease }

// Guard is WithGuard for this lock: a write with it is applied only while the lock is held.
func (l *Lock) Guard() GuardOption { return WithGuard(l.name, l.held.Token) }

// Context is for the work that needs the lock. It ends when the lock is unlocked, when it is lost
// or may be lost, and when the Client is closed. context.Cause says which, as Err does. It has the
// values of the context that was given to Lock, but does not end with it.
//
// The client concludes by itself, without the cluster, that the lock may be lost. It counts the ttl
// from when it sent the last successful renewal, on this machine's monotonic clock, and takes off a
// margin: a tenth of the ttl, at most a second (or a thousandth, if the ttl is hours). The cluster
// cannot have given the lock to another holder before that, and the work has the margin to stop in.
// If the machine or the process stands still for a while, so does this clock; Guard is for that
// case.
func (l *Lock) Context() context.Context { return l.k.life }

// Lost is closed when Context ends.
func (l *Lock) Lost() <-chan struct{} { return l.k.life.Done() }

// Err is nil while the lock is held, ErrLockLost once it is lost or may be, and another error after
// Unlock or Close. It looks at the clock itself, and so may know a moment before Lost does.
func (l *Lock) Err() error { return l.k.err() }

// Unlock releases the lock. The next in the queue then holds it, and keys attached to its lease are
// deleted. Unlock is tried again after any failure until ctx ends, so ctx should not be one that
// has already ended. The error is ErrGuardFailed if the lock was lost before. Whatever the error,
// the lock is no longer kept alive, and is free when its ttl is over.
//
// A second Unlock returns what the first did.
func (l *Lock) Unlock(ctx context.Context) error {
	l.k.stop()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.unlocked {
		l.unlocked = true
		r := releaseRequest(l.name, l.held.Token)
		if l.err = l.c.do(ctx, r); l.err == nil {
			l.c.caches.wroteKeys(All(), r.timeline, r.revision) // whatever was attached to its lease
		}
	}
	return l.err
}

// releaseRequest returns the request that releases a lock that is held with the token. It is applied
// once.
func releaseRequest(name string, token uint64) *request {
	r := &request{
		op: "unlock " + shown(name), method: http.MethodDelete, path: lockPath(name), write: true,
		decode: func(a *answer) error {
			var doc struct {
				Released bool `json:"released"`
			}
			if err := decodeJSON(a, &doc); err != nil {
				return err
			}
			if !doc.Released {
				return missing("released")
			}
			return nil
		},
	}
	r.query.add("token", strconv.FormatUint(token, 10))
	_ = r.identify([]IdempotencyOption{WithIdempotencyKey(randomKey())}) // a random key is valid
	return r
}

// giveBack releases a lock that the caller was not given. If that fails, the lock is free after its
// ttl.
func (c *Client) giveBack(name string, token uint64) {
	c.undos.start(c.cfg.Timeout, func(ctx context.Context) { _ = c.run(ctx, releaseRequest(name, token)) })
}

// keepLock starts the lock's ttl again.
func (c *Client) keepLock(ctx context.Context, name string, token uint64, ttl time.Duration) error {
	return c.do(ctx, &request{
		op: "keep alive " + shownLock(name), method: http.MethodPut, path: lockPath(name),
		contentType: jsonType, body: fmt.Appendf(nil, "{\"token\":%d}\n", token),
		write: true, idempotent: true, nodeTimeout: renewTimeout(ttl),
		decode: func(a *answer) error {
			var doc holderJSON
			if err := decodeJSON(a, &doc); err != nil {
				return err
			}
			if doc.Token != token {
				return missing("token")
			}
			return nil
		},
	})
}

// locked returns a lock that is held, and keeps it alive. It was last renewed at sent. The lock's
// context has the values of values.
func (c *Client) locked(values context.Context, name string, held LockHolder, sent time.Time) (*Lock, error) {
	l := &Lock{c: c, name: name, held: held}
	l.k = &keeper{
		op: "hold " + shownLock(name), lost: codeLockLost, ttl: held.TTL,
		renew: func(ctx context.Context) error { return c.keepLock(ctx, name, held.Token, held.TTL) },
	}
	if err := l.k.start(c, context.WithoutCancel(values), sent); err != nil {
		return nil, err
	}
	return l, nil
}
