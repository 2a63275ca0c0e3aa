package client

import (
	"context"
	"time"
)

// A resuming watch uses a short timeout for each member, to notice the end of an outage quickly. In case all
// members are merely slow, a background attempt with a long timeout, the rival, races those attempts. Renewals
// do the same (raceRenewal).
const (
	// rivalAfter is the number of timed-out attempts after which a rival is started. A single hung member
	// causes fewer.
	rivalAfter = 2
	// maxWatchRivals limits the rivals of a client, because each needs a connection.
	maxWatchRivals = 64
)

// opening is an attempt to open a watch's stream. It ends with either s or e set.
type opening struct {
	n *node
	r *request
	s *stream
	e *Error

	// These fields are set for an attempt that runs in the background. from is the revision at which a rival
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

// open makes an attempt at n. It returns that attempt, or the rival if that succeeds first. The caller
// must close the result.
func (w *watch) open(ctx context.Context, n *node, timeout time.Duration) (o *opening) {
	defer func() {
		if o.e == nil {
			w.timeouts = 0
			w.dropRival()
		} else if o.e.timedOut() {
			w.timeouts++
		}
	}()
	if w.rival != nil && w.rival.from != w.next {
		w.dropRival()
	}
	if w.rival == nil && w.synced && w.timeouts >= rivalAfter {
		w.startRival(ctx, n)
	}
	o = &opening{n: n, r: w.request()}
	if w.rival == nil {
		o.run(ctx, w.c, timeout)
		return o
	}
	o.start(ctx, w.c, timeout)
	select {
	case <-o.done:
	case <-w.rival.done:
		if w.rival.e == nil {
			o, w.rival = w.rival, o
		}
		w.dropRival()
		<-o.done
	}
	return o
}

func (w *watch) startRival(ctx context.Context, n *node) {
	if w.c.watchRivals.Add(1) > maxWatchRivals {
		w.c.watchRivals.Add(-1)
		return
	}
	w.rival = &opening{n: n, r: w.request(), from: w.next}
	w.rival.r.patient = true
	w.rival.start(ctx, w.c, watchIdle)
}

func (w *watch) dropRival() {
	if w.rival != nil {
		w.rival.close()
		w.rival = nil
		w.c.watchRivals.Add(-1)
	}
}
