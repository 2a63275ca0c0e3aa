package raftnode

import (
	"sync"
	"sync/atomic"
)

// ending holds a member's failure and shutdown state.
type ending struct {
	failure            atomic.Pointer[error] // why the member took itself out of service; set once
	failed             chan struct{}         // closed once the failure has taken effect
	resigned, stopping atomic.Bool           // set once Resign or Close, respectively, was called
	closed             chan struct{}         // closed when Close is done
	closeErr           error                 // the result of Close; only the first Close may access it until closed is closed
}

// tasks is a set of goroutines that accepts no new ones after join. It is safe for concurrent use.
type tasks struct {
	mu     sync.Mutex // ensures that wg.Go is never called after wg.Wait
	joined bool
	wg     sync.WaitGroup
}

func (t *tasks) spawn(f func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.joined {
		t.wg.Go(f)
	}
	return !t.joined
}

func (t *tasks) join() {
	t.mu.Lock()
	t.joined = true
	t.mu.Unlock()
	t.wg.Wait()
}

// broadcast wakes any number of waiters. It is safe for concurrent use.
type broadcast struct {
	mu sync.Mutex
	ch chan struct{} // nil while nobody waits
}

// next returns a channel that the next notify closes.
func (b *broadcast) next() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch == nil {
		b.ch = make(chan struct{})
	}
	return b.ch
}

func (b *broadcast) notify() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch != nil {
		close(b.ch)
		b.ch = nil
	}
}
