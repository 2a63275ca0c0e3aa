package client

import (
	"context"
	"time"
)

// renewalLoop schedules the renewals of a lock, a lease, a job or a pool instance.
type renewalLoop struct {
	// ttl returns the shortest time in which the resource can be lost without a renewal.
	ttl func() time.Duration
	// renew renews the resource once, using raceRenewal.
	renew func()
	// When changed is signaled, refresh is called with a context that ends when the next renewal is due. It
	// reports whether to renew at once. Both may be nil.
	changed <-chan struct{}
	refresh func(context.Context) bool
}

// run renews three times per TTL until ctx is done. The interval counts from the start of a renewal, so slow
// responses do not stretch it. It is at most an hour, to notice that a lease of months was revoked.
func (l renewalLoop) run(ctx context.Context) {
	for last := time.Now(); ctx.Err() == nil; {
		untilDue, cancel := context.WithDeadline(ctx, last.Add(min(l.ttl()/3, time.Hour)))
		due := true
		select {
		case <-untilDue.Done():
		case <-l.changed:
			due = l.refresh(untilDue) || untilDue.Err() != nil
		}
		cancel()
		if due && ctx.Err() == nil {
			last = time.Now()
			l.renew()
		}
	}
}

// renewTimeout returns the per-member timeout of a renewal. It leaves time to try other members before the TTL
// ends.
func renewTimeout(ttl time.Duration) time.Duration { return min(readTimeout, ttl/6) }

// raceRenewal renews a resource by calling send with a short per-member timeout, which finds a healthy member
// quickly. If all members are slow, every such attempt would time out just before its response, so a second
// call with a longer timeout then races the first. sent is when the successful call began.
func raceRenewal[T any](ctx context.Context, ttl time.Duration, send func(ctx context.Context, nodeTimeout time.Duration) (T, error)) (response T, sent time.Time, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var hedgeResponse T
	var hedgeSent time.Time
	short, hedge := renewTimeout(ttl), make(chan error, 1)
	timer := time.AfterFunc(short, func() {
		var err error
		hedgeSent = time.Now()
		hedgeResponse, err = send(ctx, 3*short)
		if hedge <- err; err == nil {
			cancel()
		}
	})
	sent = time.Now()
	response, err = send(ctx, short)
	cancel()
	if !timer.Stop() && <-hedge == nil {
		return hedgeResponse, hedgeSent, nil
	}
	return response, sent, err
}
