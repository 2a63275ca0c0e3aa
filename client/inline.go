package client

import "context"

// If no call waits and none is in flight, the caller sends its own call, inline. Then no goroutine
// has to be woken to send the request, nor another when the answer has arrived. For a single caller
// these two wake-ups were most of what the client added to the time of a request.
//
// The price: a caller that sends cannot walk away while others finish its call. If its context
// ends, the call is canceled like any other (call.cancel), but its connection is cut too, and an
// answer that was about to arrive (answerGrace) is lost. A write that was sent stays unknown until
// Resolve asks for it. So callers send only calls that will probably end in time. The first call of
// a batcher goes to a sender goroutine, which opens session and connection however long that takes.
// So does the next call after a canceled one, the next three after another canceled one, and so on.
//
// All this needs connections that end when the context does, so it is done only over the client's
// own. A Transport of the caller's may be slow to notice that a context has ended; the caller must
// not wait for that.

// inlineState decides whether callers may send their own calls. It is guarded by the batcher's mu.
type inlineState struct {
	// wait is how many more batches must be sent by sender goroutines, and answered, before a
	// caller may send again. backoff is what wait was set to after the last canceled call; each
	// inline call that is answered halves it.
	wait, backoff int
}

// maxInlineBackoff limits inlineState.backoff.
const maxInlineBackoff = 63

// record takes into account how a batch ended.
func (n *inlineState) record(b *batch) {
	switch {
	case b.canceled:
		n.backoff = min(2*n.backoff+1, maxInlineBackoff)
		n.wait = n.backoff
	case !b.answered:
		n.wait = max(n.wait, 1)
	case b.inline:
		n.backoff /= 2
	case n.wait > 0:
		n.wait--
	}
}

// maySendInline reports whether the next call may be sent by its caller. It may not if a batch is
// in flight: that batch's sender is free when either of the two completes, and from then on takes
// the calls of both callers together. The caller must hold mu.
func (br *batcher) maySendInline() bool {
	return br.inline.wait == 0 && br.c.batchConns != nil && br.waiting == 0 && br.senders == 0
}

// newInlineBatch makes a batch of the call, and counts the call's own goroutine as a sender. The
// caller must hold mu.
func (br *batcher) newInlineBatch(a *call) *batch {
	a.noDeadline = false // sendInline ends it at the deadline, not sweepTimeouts
	b := &batch{batcher: br, calls: []*call{a}, initial: 1, inline: true, size: len(a.wire) + maxOpOverhead, deadline: a.deadline}
	br.senders++
	br.inFlight = append(br.inFlight, b)
	return b
}

// sendInline sends the batch of one call until the call has ended, or its caller's context has. It
// leaves the calls that wait then to a sender goroutine. noDeadline says that the context has no
// deadline, so that the batch's own deadline must end the call.
func (br *batcher) sendInline(caller context.Context, b *batch, noDeadline bool) {
	defer br.dispatchAfter(b)
	if br.c.runTracked(func() {
		if noDeadline {
			defer br.c.alarms.stop(br.c.alarms.at(b.deadline, func() { br.cancelInline(b, context.DeadlineExceeded) }))
		}
		if caller.Done() != nil {
			defer context.AfterFunc(caller, func() { br.cancelInline(b, context.Cause(caller)) })()
		}
		b.send()
	}) != nil {
		b.failClosed()
	}
}

// cancelInline cancels the call of an inline batch, and ends the batch. It may come too late, when
// the call has ended and is already used for another operation: then it is no longer in the batch.
func (br *batcher) cancelInline(b *batch, cause error) {
	br.mu.Lock()
	defer br.mu.Unlock()
	for _, a := range b.calls {
		if e := a.cancel(cause); e != nil {
			a.cancelErr = e
			a.ready <- struct{}{}
			b.canceled = true
			b.ctx.cancel(cause)
		}
	}
}
