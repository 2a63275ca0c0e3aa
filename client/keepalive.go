package client

import (
	"context"
	"errors"
	"sync"
	"time"
)

// KeptLease is a lease that is renewed in the background. It is safe for concurrent use.
type KeptLease struct {
	lease Lease
	k     *keeper
}

// KeepAlive renews a lease until ctx is done, the client is closed or the lease is lost; see [KeptLease.Done].
// It renews the lease once before returning, then three times per TTL and at least once an hour. When renewal
// stops, the lease is left to expire and is not revoked. KeepAlive returns [ErrLeaseNotFound] if the lease no
// longer exists, and [ErrNoTTL] if it ends at a fixed time.
func (c *Client) KeepAlive(ctx context.Context, id uint64) (*KeptLease, error) {
	sent := time.Now()
	credential := c.credentials.keep() // keep the current token, because its name may own the lease
	lease, err := c.leaseKeepAlive(ctx, id, 0, credential)
	if err != nil {
		return nil, err
	}
	k := &keeper{
		op: "keep alive " + describeLease(id), lost: codeLeaseLost, ttl: lease.TTL,
		renew: func(ctx context.Context, nodeTimeout time.Duration) error {
			_, err := c.leaseKeepAlive(ctx, id, nodeTimeout, credential)
			return err
		},
	}
	if err := k.start(c, ctx, sent); err != nil {
		return nil, err
	}
	return &KeptLease{lease, k}, nil
}

// Lease returns the lease's ID and TTL.
func (l *KeptLease) Lease() Lease { return l.lease }

// Done returns a channel that is closed when renewal stops: the lease is or may be lost, the
// context passed to KeepAlive is done, or the client is closed. Err returns the reason.
//
// The client detects possible expiry without contacting the cluster. It measures the TTL on the
// local monotonic clock from when it sent the last successful renewal, less a safety margin: a
// tenth of the TTL up to one second, or a thousandth for very long TTLs. The lease cannot expire
// earlier. This does not protect a process or machine that is suspended; use [WithGuard] for that.
func (l *KeptLease) Done() <-chan struct{} { return l.k.life.Done() }

// Err returns nil while the lease is being renewed. Afterwards it returns [ErrLeaseLost], the
// context's error or [ErrClosed]. The error also matches [ErrDenied] if renewal failed because of
// the API token. Err reads the clock, so it may report a loss slightly before Done does.
func (l *KeptLease) Err() error { return l.k.err() }

// keeper renews a resource with a TTL, such as a lease or lock, and detects when it may have expired.
type keeper struct {
	// op names the operation in errors. lost is the error code for a loss.
	op, lost string
	ttl      time.Duration
	// renew renews the resource once. It may take until its context ends, and may be called concurrently.
	renew func(ctx context.Context, nodeTimeout time.Duration) error
	// outlastsDeadline may be nil. While it returns true, the resource does not count as lost at the local deadline:
	// renewal continues until the cluster rejects it.
	outlastsDeadline func() bool
	// overdue is called whenever the local deadline is found to have passed while mayOutlastDeadline is true.
	// It must be set if outlastsDeadline is.
	overdue func()

	// life is canceled when renewal stops, with the reason as its cause.
	life context.Context
	end  context.CancelCauseFunc
	// stopped is closed when the renewal goroutine has exited.
	stopped chan struct{}
	// expiryTimer fires at expires, to detect the loss.
	expiryTimer *time.Timer

	mu sync.Mutex
	// expires is the local deadline: one TTL after the last successful renewal was sent, less the margin.
	expires time.Time
	// refused is the error with which the cluster denied the token. A successful renewal clears it.
	refused error
}

// margin returns how long before its TTL ends a resource is considered lost: a tenth of the TTL up to one
// second, or a thousandth if that is more. This gives the holder time to stop, and covers drift between the
// local and cluster clocks, each of which may be off by 100 ppm.
func margin(ttl time.Duration) time.Duration { return min(ttl/10, max(time.Second, ttl/1000)) }

// start renews the resource in the background until ctx ends. Its last renewal was sent at sent.
func (k *keeper) start(c *Client, ctx context.Context, sent time.Time) error {
	k.life, k.end = context.WithCancelCause(ctx)
	k.stopped = make(chan struct{})
	k.expires = sent.Add(k.ttl - margin(k.ttl))
	k.expiryTimer = time.AfterFunc(time.Until(k.expires), func() { _ = k.err() })
	err := c.background(func() {
		defer close(k.stopped)
		defer k.expiryTimer.Stop()
		defer context.AfterFunc(c.ctx, func() { k.end(ErrClosed) })()
		renewalLoop{ttl: func() time.Duration { return k.ttl }, renew: k.renewOnce}.run(k.life)
	})
	if err != nil {
		k.expiryTimer.Stop()
		k.end(err)
		close(k.stopped)
		return (&request{op: k.op, write: true}).contextError(err, &attemptLog{})
	}
	return nil
}

// stop stops renewing, and waits until the last renewal has ended.
func (k *keeper) stop() {
	k.end(context.Canceled)
	<-k.stopped
}

// renewOnce makes one renewal, and ends life if the resource is lost.
func (k *keeper) renewOnce() {
	deadline := k.expiry()
	if k.mayOutlastDeadline() {
		deadline = time.Now().Add(k.ttl / 2)
	}
	ctx, cancel := context.WithDeadline(k.life, deadline)
	defer cancel()
	_, sent, err := raceRenewal(ctx, k.ttl, func(ctx context.Context, nodeTimeout time.Duration) (struct{}, error) {
		return struct{}{}, k.renew(ctx, nodeTimeout)
	})
	switch {
	case err == nil:
		k.mu.Lock()
		k.expires = sent.Add(k.ttl - margin(k.ttl))
		k.expiryTimer.Reset(time.Until(k.expires))
		k.refused = nil
		k.mu.Unlock()
	case errors.Is(err, ErrDenied):
		// A valid token may arrive before the TTL ends.
		k.mu.Lock()
		k.refused = err
		k.mu.Unlock()
	case errors.Is(err, ErrLeaseNotFound), errors.Is(err, ErrGuardFailed):
		k.lose("it has expired or was revoked", err)
	}
	_ = k.err() // recheck the deadline, since mayOutlastDeadline may now be false
}

// mayOutlastDeadline reports whether renewal continues past the local deadline. It is false while the token is
// denied, because a denial proves that the cluster is available and the TTL is therefore running.
func (k *keeper) mayOutlastDeadline() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.outlastsDeadline != nil && k.refused == nil && k.outlastsDeadline()
}

func (k *keeper) expiry() time.Time {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.expires
}

// err returns why life ended, or nil. If the local deadline has passed, it first ends life, or calls overdue
// instead if mayOutlastDeadline is true.
func (k *keeper) err() error {
	switch {
	case k.life.Err() != nil, time.Now().Before(k.expiry()):
	case k.mayOutlastDeadline():
		k.overdue()
	default:
		k.mu.Lock()
		refused := k.refused
		k.mu.Unlock()
		k.lose("it was not renewed in time and may have expired", refused)
	}
	return context.Cause(k.life)
}

func (k *keeper) lose(why string, cause error) {
	e := &Error{op: k.op, Code: k.lost, Detail: why, Outcome: NotApplied}
	if cause != nil {
		e.causes = []error{cause}
	}
	k.end(e)
}
