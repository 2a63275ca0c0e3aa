package client

import (
	"context"
	"sync"
	"time"
)

// undos runs background cleanup for failed calls, such as removing a request from a lock's queue. Programs
// often close the client right after canceling a call, so unlike other background work, an undo may run for
// closeTimeout after Close is called.
type undos struct {
	// ctx is canceled after that grace period, or as soon as Close finds no undo running.
	ctx     context.Context
	cancel  context.CancelCauseFunc
	running sync.WaitGroup

	mu     sync.Mutex
	closed bool
}

// start runs undo in a goroutine, for at most timeout. undo must use Client.run, because Client.do fails once
// Close has begun. start does nothing once u is closed, so a caller that needs undo to run must make Close wait
// for it (Client.track).
func (u *undos) start(timeout time.Duration, undo func(context.Context)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.closed {
		return
	}
	u.running.Go(func() {
		ctx, cancel := context.WithTimeout(u.ctx, timeout)
		defer cancel()
		undo(ctx)
	})
}

// close waits for the undos, and ends those that take longer than closeTimeout.
func (u *undos) close() {
	u.mu.Lock()
	u.closed = true
	u.mu.Unlock()
	late := time.AfterFunc(closeTimeout, func() { u.cancel(ErrClosed) })
	defer late.Stop()
	u.running.Wait()
	u.cancel(ErrClosed)
}
