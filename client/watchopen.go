package client

import (
	"context"
	"time"
)

// A resuming watch uses a short timeout for each member, to notice the end of an outage quickly. In case all
// members are merely slow, a hedged request (the hedge) with a long timeout runs in the background and races
// those attempts. Renewals do the same (raceRenewal).
const (
	// hedgeAfter is the number of timed-out attempts after which a hedge is started. A single hung member
	// causes fewer.
	hedgeAfter = 2
	// maxWatchHedges limits the hedges of a client, because each needs a connection.
	maxWatchHedges = 64
)

// opening is an attempt to open a watch's stream. It ends with either s or e set.
type opening struct {
	n *node
	r *request
	s *stream
	e *Error

	// These fields are set for an attempt that runs in the background. from is the revision at which a hedge
	// starts.
	from   uint64
	done   chan struct{}
	cancel context.CancelFunc
}

func (o *opening) run(ctx context.Context, c *Client, timeout time.Duration) {
	if err := c.runTracked(func() { o.s, o.e = c.openStream(ctx, o.n, o.r, timeout, watchIdle, protobufType) }); err != nil {
		o.e = o.r.noResponse(o.n, true, err)
	}
}

func (o *opening) start(ctx context.Context, c *Client, timeout time.Duration) {
	ctx, o.cancel = context.WithCancel(ctx)
	o.done = make(chan struct{})
	go func() {
		defer close(o.done)
		o.run(ctx, c, timeout)
	}()
}

// close ends the attempt or its stream.
func (o *opening) close() {
	if o.done != nil {
		o.cancel()
		<-o.done
	}
	if o.s != nil {
		o.s.close()
	}
}

// open makes an attempt at n. It returns that attempt, or the hedge if that succeeds first. The caller
// must close the result.
func (w *watch) open(ctx context.Context, n *node, timeout time.Duration) (o *opening) {
	defer func() {
		if o.e == nil {
			w.timeouts = 0
			w.dropHedge()
		} else if o.e.timedOut() {
			w.timeouts++
		}
	}()
	if w.hedge != nil && w.hedge.from != w.next {
		w.dropHedge()
	}
	if w.hedge == nil && w.synced && w.timeouts >= hedgeAfter {
		w.startHedge(ctx, n)
	}
	o = &opening{n: n, r: w.request()}
	if w.hedge == nil {
		o.run(ctx, w.c, timeout)
		return o
	}
	o.start(ctx, w.c, timeout)
	select {
	case <-o.done:
	case <-w.hedge.done:
		if w.hedge.e == nil {
			o, w.hedge = w.hedge, o
		}
		w.dropHedge()
		<-o.done
	}
	return o
}

func (w *watch) startHedge(ctx context.Context, n *node) {
	if w.c.watchHedges.Add(1) > maxWatchHedges {
		w.c.watchHedges.Add(-1)
		return
	}
	w.hedge = &opening{n: n, r: w.request(), from: w.next}
	w.hedge.r.fullTimeout = true
	w.hedge.start(ctx, w.c, watchIdle)
}

func (w *watch) dropHedge() {
	if w.hedge != nil {
		w.hedge.close()
		w.hedge = nil
		w.c.watchHedges.Add(-1)
	}
}
