package client

import (
	"context"
	"time"
)

// releaseGrace is how long a release runs although its context has ended. It outlasts a failover, and delays a
// shutdown only a little if the cluster is unreachable.
const releaseGrace = 1500 * time.Millisecond

// release runs a call that gives up a lock, lease, job or pool membership. Such calls are usually deferred, and
// so run after ctx has ended, but skipping them would make the next holder wait for a TTL. The call's context
// therefore ends with ctx, but no sooner than releaseGrace from now.
//
// After a release has run out of time, those that follow directly get no grace, so that a shutdown waits only
// once for an unreachable cluster, however much it holds.
func (c *Client) release(ctx context.Context, call func(context.Context) error) error {
	if at := c.releaseTimedOut.Load(); at != nil && time.Since(*at) < releaseGrace {
		return call(ctx)
	}
	graceEnds := time.Now().Add(releaseGrace)
	extended := context.WithoutCancel(ctx)
	deadline, bounded := ctx.Deadline()
	if ctx.Err() != nil || bounded && deadline.Before(graceEnds) {
		deadline, bounded = graceEnds, true
	}
	if bounded {
		var cancel context.CancelFunc
		extended, cancel = context.WithDeadline(extended, deadline)
		defer cancel()
	}
	extended, cancel := context.WithCancelCause(extended)
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() {
		if sleep(extended, time.Until(graceEnds)) {
			cancel(context.Cause(ctx))
		}
	})()
	err := call(extended)
	if err != nil && extended.Err() != nil {
		c.releaseTimedOut.Store(new(time.Now()))
	}
	return err
}
