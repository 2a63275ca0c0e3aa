package fair

import (
	"context"
	"slices"
	"sync"
)

// Budget limits one resource of a server. It is safe for concurrent use.
type Budget struct {
	resource string
	limit    int64

	mu     sync.Mutex
	ledger Ledger
	// waiters holds the blocked calls of Wait, in order of arrival. While mu is not held, none of them fits in
	// the budget.
	waiters []*waiter
}

type waiter struct {
	name    string
	units   int64
	granted chan struct{}
}

// NewBudget returns an empty budget. resource is the budget's label in metrics.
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

// TakeSpare is like Take, for units that the caller can do without. It fails if more than half of the limit
// would then be in use.
func (b *Budget) TakeSpare(name string, n int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.ledger.Total()+n <= b.limit/2 && b.take(name, n)
}

// Wait is like Take, but blocks until the units are available or ctx is done. Released units go to the
// oldest waiters that fit, so a large waiter does not delay small ones. The caller must bound the number
// of waiters, and n must not exceed the limit.
func (b *Budget) Wait(ctx context.Context, name string, n int64) bool {
	b.mu.Lock()
	if b.take(name, n) {
		b.mu.Unlock()
		return true
	}
	w := &waiter{name: name, units: n, granted: make(chan struct{})}
	b.waiters = append(b.waiters, w)
	b.mu.Unlock()
	select {
	case <-w.granted:
		return true
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	i := slices.Index(b.waiters, w)
	if i >= 0 {
		b.waiters = slices.Delete(b.waiters, i, i+1)
	}
	return i < 0 // if it is no longer listed, it was granted in the meantime
}

// Release returns n units that the name took.
func (b *Budget) Release(name string, n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ledger.Add(name, -n)
	b.waiters = slices.DeleteFunc(b.waiters, func(w *waiter) bool {
		fits := b.take(w.name, w.units)
		if fits {
			close(w.granted)
		}
		return fits
	})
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
