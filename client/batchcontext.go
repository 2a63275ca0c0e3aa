package client

import (
	"context"
	"sync"
	"time"

	"trivet/client/internal/h1"
)

// batchContext is the context of a batch. It ends when the client closes, at its deadline, or when it is
// canceled.
//
// Most batches are a single exchange on an open connection, which can be interrupted directly. A standard
// context is therefore created lazily, only to wait for something else, such as a session or a retry. After the
// deadline, a derived context has the cause context.DeadlineExceeded but the error context.Canceled.
type batchContext struct {
	client   *Client
	deadline time.Time
	timer    *time.Timer
	// values supplies context values, such as a trace, but no cancellation. It may be nil.
	values context.Context

	mu       sync.Mutex
	cause    error        // why the context ended; nil until cancel is called
	exchange *h1.Exchange // the current exchange, or nil
	// standard is created on demand by the context method.
	standard       context.Context
	cancelStandard context.CancelCauseFunc
}

// begin makes the context usable. The caller must call end.
func (x *batchContext) begin(c *Client, deadline time.Time) {
	x.client, x.deadline = c, deadline
	x.timer = time.AfterFunc(time.Until(deadline), func() { x.cancel(context.DeadlineExceeded) })
}

func (x *batchContext) end() {
	x.timer.Stop()
	x.interrupts(nil)
	x.cancel(context.Canceled)
}

// cancel ends the context. Only the first cause is kept. It is safe for concurrent use.
func (x *batchContext) cancel(cause error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.cause != nil {
		return
	}
	x.cause = cause
	if x.standard != nil {
		x.cancelStandard(cause)
	}
	if x.exchange != nil {
		x.exchange.Interrupt(cause)
	}
}

// interrupts sets the exchange to interrupt when the context ends, replacing any earlier one. e may be nil.
func (x *batchContext) interrupts(e *h1.Exchange) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.exchange = e; e != nil && x.cause != nil {
		e.Interrupt(x.cause)
	}
}

// context returns the standard context, creating it if necessary.
func (x *batchContext) context() context.Context {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.standard == nil {
		x.standard, x.cancelStandard = context.WithCancelCause(x.client.ctx)
		if x.cause != nil {
			x.cancelStandard(x.cause)
		}
	}
	return x.standard
}

func (x *batchContext) Deadline() (time.Time, bool) { return x.deadline, true }
func (x *batchContext) Done() <-chan struct{}       { return x.context().Done() }

func (x *batchContext) Value(key any) any {
	if value := x.context().Value(key); value != nil || x.values == nil {
		return value
	}
	return x.values.Value(key)
}

// Err behaves as it does for a context from context.WithDeadline.
func (x *batchContext) Err() error {
	x.mu.Lock()
	canceled := x.cause != nil
	x.mu.Unlock()
	if !canceled && x.client.ctx.Err() == nil {
		return nil
	}
	ctx := x.context()
	if context.Cause(ctx) == context.DeadlineExceeded {
		return context.DeadlineExceeded
	}
	return ctx.Err()
}
