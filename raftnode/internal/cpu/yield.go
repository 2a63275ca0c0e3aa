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
	Shared int // in the last one
	skip   int // how many are made without
	// GiveWay yields the processor. Nil means runtime.Gosched.
	GiveWay func()
}

const (
	// yieldBudgetPerItem is how long a yield may take for each who came meanwhile, and once more;
	// yieldsToSkip is how many times there is none after one that took longer.
	yieldBudgetPerItem = 200 * time.Microsecond
	yieldsToSkip       = 100
)

// Before is called before a batch is formed. waiting returns the number of pending items.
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

// took notes how long a yield took, and how many came meanwhile.
func (y *Yielder) took(d time.Duration, arrived int) {
	if d > yieldBudgetPerItem*time.Duration(1+max(arrived, 0)) {
		y.skip = yieldsToSkip
	}
}
