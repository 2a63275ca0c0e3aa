package client

import (
	"context"
	"sync"
	"time"
)

// This file enforces Config.Timeout for batched calls whose context has no deadline. All such calls share one
// timer.

// sweepPause is the least time between a sweep and the one that it schedules. A sweep holds a batcher's lock while
// it scans the whole queue, so without a pause, the calls that expire in an overload would keep batches from being sent.
const sweepPause = 10 * time.Millisecond

// expire cancels the calls that have exceeded Config.Timeout, and returns the earliest remaining deadline. It
// holds mu throughout. A call leaves its batch under mu before it is recycled, so no call found here has been
// reused.
func (br *batcher) expire(now time.Time) (next time.Time) {
	br.mu.Lock()
	defer br.mu.Unlock()
	check := func(list []*call, waiting bool) {
		for _, a := range list {
			switch {
			case !a.noDeadline || a.canceled():
			case a.deadline.After(now):
				if next.IsZero() || a.deadline.Before(next) {
					next = a.deadline
				}
			default:
				if e := a.cancel(context.DeadlineExceeded); e != nil {
					if waiting {
						br.uncount(a)
					}
					a.cancelErr = e
					a.ready <- struct{}{}
				}
			}
		}
	}
	check(br.queue, true)
	for _, b := range br.inFlight {
		check(b.calls, false)
	}
	return next
}

// timeouts schedules sweepTimeouts for the earliest deadline.
type timeouts struct {
	mu    sync.Mutex
	timer *time.Timer // nil if no sweep is scheduled
	due   time.Time
}

// schedule schedules a sweep at the deadline, unless one is already due by then. That sweep schedules the next.
func (t *timeouts) schedule(c *Client, deadline time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		if !t.due.After(deadline) {
			return
		}
		t.timer.Stop()
	}
	if c.ctx.Err() == nil {
		t.timer, t.due = time.AfterFunc(time.Until(deadline), func() { _ = c.background(c.sweepTimeouts) }), deadline
	}
}

// stop cancels the scheduled sweep, if any.
func (t *timeouts) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Stop()
		t.timer = nil
	}
}

// sweepTimeouts cancels the calls in all batchers that have exceeded Config.Timeout.
func (c *Client) sweepTimeouts() {
	// Clear the timer first, so that each call is either seen by this sweep or schedules its own.
	c.timeouts.stop()
	now := time.Now()
	var next time.Time
	for _, br := range c.allBatchers() {
		if t := br.expire(now); !t.IsZero() && (next.IsZero() || t.Before(next)) {
			next = t
		}
	}
	if !next.IsZero() {
		c.timeouts.schedule(c, time.Now().Add(max(time.Until(next), sweepPause)))
	}
}
