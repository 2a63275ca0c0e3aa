package cpu

import (
	"runtime"
	"time"
)

// Yielder lets runnable goroutines join a batch of reads or writes before it is closed. A new batch
// costs several times more than an extra item, and the scheduler runs the newly woken batching
// goroutine first.
//
// Yielding is free if nothing is runnable, but a long scan can delay it by 10 ms or more. It is
// therefore skipped if the last batch had a single caller, and for a while after a slow yield that
// gained few items.
type Yielder struct {
	Shared int // callers in the last batch
	skip   int // upcoming batches that do not yield
	// GiveWay yields the processor. Nil means runtime.Gosched.
	GiveWay func()
}

const (
	// A yield that gains n items may take (n+1)*yieldBudgetPerItem. After a slower yield, the next yieldsToSkip
	// yields are skipped.
	yieldBudgetPerItem = 200 * time.Microsecond
	yieldsToSkip       = 100
)

// Before yields the processor if that is likely to enlarge the next batch. Call it before forming each batch.
// waiting returns the number of pending items.
func (y *Yielder) Before(waiting func() int) {
	if !y.due() {
		return
	}
	had, at := waiting(), time.Now()
	if y.GiveWay != nil {
		y.GiveWay()
	} else {
		runtime.Gosched()
	}
	y.took(time.Since(at), waiting()-had)
}

func (y *Yielder) due() bool {
	if y.Shared < 2 {
		return false
	}
	if y.skip > 0 {
		y.skip--
		return false
	}
	return true
}

// took records a yield's duration, and how many items arrived during it.
func (y *Yielder) took(d time.Duration, arrived int) {
	if d > yieldBudgetPerItem*time.Duration(1+max(arrived, 0)) {
		y.skip = yieldsToSkip
	}
}
