package lazydeadline

import (
	"context"
	"sync"
	"time"
)

// Waiter waits under a Context without asking it for Done, which allocates a context, a channel and a timer. It has timers that are
// used again instead. The zero value is ready, for any number of goroutines.
//
// A timer belongs to the bubble of testing/synctest in which it was made. So a Waiter is a part of what it waits for, and no global variable.
type Waiter struct {
	timers sync.Pool // of stopped ones
}

// Wait waits until done is closed or ctx has ended, and reports whether it was the former. If both hold, it may say either. ctx may be of any type.
func (w *Waiter) Wait(ctx context.Context, done <-chan struct{}) bool {
	if p, ok := ctx.(*Context); ok && w.lend(p) {
		defer w.takeBack(p)
		select {
		case <-done:
			return true
		case <-p.parent.Done():
		case <-p.lent.C:
		}
		// The context has ended or is about to. Wait for Done too, so that Err is set when Wait returns.
	}
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}

// lend gives p a timer that fires at its deadline, or with End. It does not if p has a timer already, or has ended.
func (w *Waiter) lend(p *Context) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lent != nil || p.timed != nil || p.over {
		return false
	}
	if p.lent, _ = w.timers.Get().(*time.Timer); p.lent == nil {
		p.lent = time.NewTimer(time.Until(p.until))
	} else {
		p.lent.Reset(time.Until(p.until))
	}
	return true
}

func (w *Waiter) takeBack(p *Context) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lent.Stop()
	w.timers.Put(p.lent)
	p.lent = nil
}
