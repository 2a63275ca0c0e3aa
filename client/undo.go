package client

import (
	"context"
	"sync"
	"time"
)

// undos takes back, in the background, what failed calls may have left in the cluster, such as a
// position in the queue of a lock. Programs give up a call and close their client right after each
// other. So unlike other work in the background, an undo does not end when Close begins: it has
// closeTimeout more.
type undos struct {
	// ctx ends when that time is over, or earlier if no undo is left.
	ctx     context.Context
	cancel  context.CancelCauseFunc
	running sync.WaitGroup

	mu     sync.Mutex
	closed bool
}

// start runs undo in a goroutine, for timeout at most. undo must send its requests with Client.run,
// because Client.do fails once Close has begun. A caller that Close waits for (Client.track) can be
// sure that undo runs; for others it may be too late.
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
