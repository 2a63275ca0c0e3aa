package fair

import (
	"context"
	"sync"
)

// Budget limits one resource of a server. It is safe for concurrent use.
type Budget struct {
	resource string
	limit    int64

	mu     sync.Mutex
	ledger Ledger
	// released is closed by the next Release. It is nil while nobody waits.
	released chan struct{}
}

// NewBudget returns an unused budget. The resource is its label in metrics.
func NewBudget(resource string, limit int64) *Budget {
	return &Budget{resource: resource, limit: limit}
}

// Limit returns the most that one name can hold.
func (b *Budget) Limit() int64 { return b.limit }

// Take reserves n units for the name, and reports whether they were available. It never blocks.
func (b *Budget) Take(name string, n int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.take(name, n)
}

func (b *Budget) take(name string, n int64) bool {
	ok := b.ledger.Allows(name, n, b.limit)
	if ok {
		b.ledger.Add(name, n)
	}
	return ok
}

// Wait is like Take, but blocks until the units are available or ctx is done. Waiters are served in
// no particular order, and the caller must bound their number. n must not exceed the limit.
func (b *Budget) Wait(ctx context.Context, name string, n int64) bool {
	for {
		b.mu.Lock()
		if b.take(name, n) {
			b.mu.Unlock()
			return true
		}
		if b.released == nil {
			b.released = make(chan struct{})
		}
		released := b.released
		b.mu.Unlock()
		select {
		case <-released:
		case <-ctx.Done():
			return false
		}
	}
}

// Release returns n units that the name took.
func (b *Budget) Release(name string, n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ledger.Add(name, -n)
	if b.released != nil {
		close(b.released)
		b.released = nil
	}
}

// Used returns what all names hold together.
func (b *Budget) Used() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.ledger.Total()
}

// HeavyUsers returns the heavy users of the budgets, as Ledger.HeavyUsers defines them.
func HeavyUsers(budgets ...*Budget) []Usage {
	var heavy []Usage
	for _, b := range budgets {
		b.mu.Lock()
		heavy = append(heavy, b.ledger.HeavyUsers(b.resource, b.limit)...)
		b.mu.Unlock()
	}
	return heavy
}
