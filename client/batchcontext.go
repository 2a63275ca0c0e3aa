package client

import (
	"context"
	"sync"
	"time"

	"trivet/client/internal/h1"
)

// batchContext is the context of a batch. It ends with the client, at its deadline, or when it is canceled.
//
// Nearly all batches are one exchange over an open connection, and that is interrupted directly. So a
// context of the standard library is made only for those that wait for something else, such as a session
// or the next round. One derived from it has the cause context.DeadlineExceeded after the deadline, but
// the error context.Canceled.
type batchContext struct {
	client   *Client
	deadline time.Time
	timer    *time.Timer
	// values supplies the values, such as a trace, but not the cancellation. It may be nil.
	values context.Context

	mu       sync.Mutex
	cause    error        // of cancel
	exchange *h1.Exchange // the latest; nil before the first
	// standard is nil until something waits for the end, or asks for its cause.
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

// cancel ends the context, unless it has ended. Any goroutine may call it.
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

// interrupts makes e end with the context, in place of the exchange before; nil is for none.
func (x *batchContext) interrupts(e *h1.Exchange) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.exchange = e; e != nil && x.cause != nil {
		e.Interrupt(x.cause)
	}
}

// context returns the standard context, and makes it if there is none.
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

// Err returns what a context of context.WithDeadline would.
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
