// Package lazydeadline has the context of a request, which costs next to nothing if nobody waits for its end.
package lazydeadline

import (
	"context"
	"sync"
	"time"
)

// Context is the context of a call. Like a context from context.WithDeadline, it ends with its
// parent, at its deadline, or when the call ends. But it creates that context only when something
// waits for the end: most of the cost of a context is a timer that is set and stopped, and its
// registration with the parent. Most reads need neither, and writes borrow a timer (Waiter).
type Context struct {
	parent context.Context
	until  time.Time

	mu sync.Mutex
	// timed is the context with a timer, nil until something waits for the end.
	timed  context.Context
	cancel context.CancelFunc
	over   bool
	// lent is the timer of a Waiter that waits, or nil.
	lent *time.Timer
}

// New returns a context that ends with its parent, at until, or with End.
func New(parent context.Context, until time.Time) *Context {
	return &Context{parent: parent, until: until}
}

// context returns the context with a timer, and creates it if necessary.
func (p *Context) context() context.Context {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.timed != nil:
	case p.over:
		p.timed, p.cancel = context.WithCancel(p.parent)
		p.cancel()
	default:
		p.timed, p.cancel = context.WithDeadline(p.parent, p.until)
	}
	return p.timed
}

// End ends the context, and frees its timer.
func (p *Context) End() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.over = true
	if p.cancel != nil {
		p.cancel()
	}
	if p.lent != nil {
		p.lent.Reset(0)
	}
}

func (p *Context) Done() <-chan struct{} { return p.context().Done() }

// Err does not create the context with a timer.
func (p *Context) Err() error {
	p.mu.Lock()
	goesOn := p.timed == nil && !p.over
	p.mu.Unlock()
	if goesOn && p.parent.Err() == nil && time.Now().Before(p.until) {
		return nil
	}
	return p.context().Err()
}

func (p *Context) Deadline() (time.Time, bool) {
	if at, ok := p.parent.Deadline(); ok && at.Before(p.until) {
		return at, true
	}
	return p.until, true
}

// Value asks the context with a timer, if there is one. Package context finds a parent's timer in
// this way, after it has called Done; otherwise it would start a goroutine for each child.
func (p *Context) Value(key any) any {
	p.mu.Lock()
	timed := p.timed
	p.mu.Unlock()
	if timed != nil {
		return timed.Value(key)
	}
	return p.parent.Value(key)
}
