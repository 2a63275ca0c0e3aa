package client

import (
	"context"
	"slices"
	"time"
)

// A read that finds its batcher idle is sent by its caller, because the handoffs to a sender goroutine and back wake other
// threads, which costs more than the request. It is an ordinary batch in every other respect.

// sendAlone sends a read on the caller's goroutine, and reports whether it did. If so, the call has ended.
//
// When the caller gives up, such a batch ends at once and loses its connection, whereas a sender still waits for the
// response. A read with a near deadline therefore goes to a sender, so that it reveals a hung member, and so that a slow
// cluster gets no storm of new connections. So does every read through Config.Transport, which may ignore a cancellation.
func (br *batcher) sendAlone(ctx context.Context, a *call) bool {
	if br.write || br.c.cfg.Transport != nil || time.Until(a.deadline) <= batchTimeout {
		return false
	}
	br.mu.Lock()
	if br.senders > 0 || br.waiting > 0 || br.c.track() != nil {
		br.mu.Unlock()
		return false
	}
	b := &batch{batcher: br, calls: []*call{a}, initial: 1, size: len(a.wire) + maxOpOverhead, deadline: a.deadline, byCaller: true}
	br.senders++
	br.overtaking.sent(1)
	br.inFlight = append(br.inFlight, b)
	br.mu.Unlock()
	defer br.endAlone(b)

	if ctx.Done() != nil {
		defer context.AfterFunc(ctx, func() { b.ctx.cancel(ctx.Err()) })()
	}
	b.send()
	<-a.ready
	if a.err != nil && ctx.Err() != nil {
		a.err = a.cancelError(context.Cause(ctx), NotApplied)
	} else if a.err != nil && time.Until(a.deadline) <= 0 {
		a.err = a.cancelError(context.DeadlineExceeded, NotApplied)
	}
	return true
}

// endAlone leaves the calls that have arrived meanwhile to a sender.
func (br *batcher) endAlone(b *batch) {
	br.mu.Lock()
	br.inFlight = slices.DeleteFunc(br.inFlight, func(other *batch) bool { return other == b })
	br.senders--
	br.mu.Unlock()
	br.dispatch()
	br.c.running.Done()
}
