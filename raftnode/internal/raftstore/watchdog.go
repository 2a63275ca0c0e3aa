package raftstore

import (
	"fmt"
	"sync"
	"time"
)

// watchTicks is the number of ticks into which a write's time limit is divided. The watchdog counts ticks
// instead of reading the clock, so that a stopped process or a frozen machine is not mistaken for a slow disk.
const watchTicks = 10

// watch poisons the store if the returned function is not called within the limit. The second half of the limit
// starts again whenever Dispensable reports false. Otherwise, when stalled disks recover one after another, the
// member with the last disk would stop at once.
func (g *Log) watch(entries int) (stop func()) {
	var mu sync.Mutex
	var timer *time.Timer
	var counted int
	var stopped, reported bool
	began := time.Now()
	tick := func() {
		mu.Lock()
		asks := counted >= watchTicks/2 && g.Dispensable != nil
		mu.Unlock()
		counts := !asks || g.Dispensable()

		mu.Lock()
		defer mu.Unlock()
		if counted++; !counts {
			counted = watchTicks / 2
		}
		switch {
		case stopped || g.err() != nil:
			return
		case counted == watchTicks:
			g.poison(fmt.Errorf("log in %s: writing %d entries takes longer than %v", g.Where, entries, g.limit))
			return
		case !counts && !reported && time.Since(began) >= g.limit:
			reported = true
			g.Stalled(time.Since(began), false)
		}
		timer.Reset(g.limit / watchTicks)
	}
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(g.limit/watchTicks, tick)
	return func() {
		mu.Lock()
		defer mu.Unlock()
		stopped = true
		timer.Stop()
		if reported {
			g.Stalled(time.Since(began), true)
		}
	}
}
