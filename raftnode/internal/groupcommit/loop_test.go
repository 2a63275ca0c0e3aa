package groupcommit

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// lastingLoop returns a loop with all credit, whose last batch has just completed while so many were queued.
func lastingLoop(t *testing.T, queued int) *callerLoop {
	l := &callerLoop{}
	for range loopSeen + loopCreditMost {
		l.completed(loopCallers, queued, batchTime, time.Now())
	}
	require.True(t, l.completed(loopCallers, queued, batchTime, time.Now()))
	return l
}

// round has so many callers come back, the last one so much later than the others, and completes their batch. It reports whether the
// next one is waited for.
func (l *callerLoop) round(callers int, late time.Duration) bool {
	for range callers - 1 {
		l.returned()
	}
	time.Sleep(late)
	l.returned()
	time.Sleep(l.hold(time.Now()))
	l.hold(time.Now())
	return l.completed(callers, 0, batchTime, time.Now())
}

func TestALoopIsTheSameNumberOfCallersAgainAndAgain(t *testing.T) {
	const n = loopCallers
	for name, c := range map[string]struct {
		present []int
		loop    bool
	}{
		"each time":        {[]int{n, n, n}, true},
		"now and then":     {[]int{n, 1, 2, n, n - 1, n}, true},
		"not often enough": {[]int{n, n}, false},
		"few":              {[]int{n - 1, n - 1, n - 1, n - 1}, false},
		"ever more":        {[]int{n, n, n + 1, n + 1, n + 2, n + 2}, false},
		"long ago":         {append(append([]int{n, n}, make([]int, loopUnseen)...), n), false},
	} {
		var l callerLoop
		for _, present := range c.present {
			l.completed(present, 0, batchTime, time.Now())
		}
		require.Equal(t, c.loop, l.waits, name)
	}
}

func TestTheWaitForALoopCountsFromWhenSomebodyIsHeld(t *testing.T) {
	for name, c := range map[string]struct {
		queued     int
		late, held time.Duration
	}{
		"late":               {late: loopLate - 1, held: delayPause},
		"too late":           {late: loopLate},
		"somebody was there": {queued: 1, late: delayMost - 1, held: 1},
		"the last one":       {queued: loopCallers - 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := lastingLoop(t, c.queued)
			time.Sleep(c.late)
			l.returned()
			require.Equal(t, c.held, l.hold(time.Now()), name)
			require.Equal(t, c.late < loopLate, l.credit > 0, name)
		})
	}
}

func TestALoopEnds(t *testing.T) {
	for name, c := range map[string]struct {
		callers int
		late    time.Duration
		rounds  int // that are waited for
	}{
		"a caller has left":     {callers: loopCallers - 1, rounds: 2},
		"a stranger writes too": {callers: loopCallers + 1, rounds: 3},
		"one keeps all waiting": {callers: loopCallers, late: 2 * batchTime, rounds: loopCreditMost},
		"and for longer":        {callers: loopCallers, late: 4 * batchTime, rounds: 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := lastingLoop(t, 0)
			for range 100 {
				require.True(t, l.round(loopCallers, batchTime), name)
			}
			for range c.rounds - 1 {
				require.True(t, l.round(c.callers, c.late), name)
			}
			require.False(t, l.round(c.callers, c.late), name)
		})
	}
}

// A loop that has lasted is looked for again at once. After each one that has not, the rest is longer.
func TestALoopThatDoesNotLastIsLookedForLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := lastingLoop(t, 0)
		restAfterEnd := func() (batches int) {
			for l.round(1, 0) {
			}
			for batches = 1; !l.round(loopCallers, 0); batches++ {
			}
			return batches - loopSeen
		}
		for _, rest := range []int{0, delayMet, 2 * delayMet, 4 * delayMet, 8 * delayMet, delayRest, delayRest} {
			require.Equal(t, rest, restAfterEnd())
		}
		for range loopCreditMost {
			l.round(loopCallers, 0)
		}
		require.Zero(t, restAfterEnd())
	})
}

// The queue waits longer for callers in a loop than for others, unless they may come back at another member, are too much for a batch,
// or the term is another. A wait does not begin again that has ended because the processors were not contended.
func TestTheQueueWaitsForALoop(t *testing.T) {
	for name, c := range map[string]struct {
		forwarded bool // the last batch
		size      int  // of a write that comes meanwhile; 0 for none
		then      func(*fakeQueue)
		held      time.Duration
		ends      bool
	}{
		"in a loop":  {held: delayPause},
		"a stranger": {size: 10, held: delayPause},
		"too large":  {size: maxBatchBytes, ends: true},
		"forwarded":  {forwarded: true, held: pauseTimes * batchTime, ends: true},
		"a new term": {then: func(d *fakeQueue) { d.StepDown(0); d.lead(4) }, ends: true},
		"not contended": {then: func(d *fakeQueue) {
			d.CPUContended, d.InFlight = nil, MaxInFlight
			d.submit(commandsOf(1, 10), false)
			d.dispatchAll()
			d.CPUContended = func() bool { return true }
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := newDelayedQueue(t, 0)
			for i := range loopCreditMost {
				last := i == loopCreditMost-1
				for range loopCallers {
					d.submit(commandsOf(1, 10), last && c.forwarded)
				}
				require.Zero(t, d.dispatchAll(), name)
				if last && c.size > 0 {
					d.submit(commandsOf(1, c.size), false)
				}
				time.Sleep(batchTime)
				d.commit(t, i, uint64(10+i), loopCallers)
			}
			if c.then != nil {
				c.then(d)
			}
			d.submit(commandsOf(1, 10), false)
			require.Equal(t, c.held, d.dispatchAll(), name)
			require.Equal(t, c.ends, d.loop.credit == 0, name)
		})
	}
}

// Two single writes may be under way together. The caller of the other one is present too.
func TestCallersInOtherEntriesArePresent(t *testing.T) {
	d := newDelayedQueue(t, 0)
	d.InFlight = MaxInFlight
	for range loopCallers {
		d.submit(commandsOf(1, 10), false)
		d.dispatchAll()
	}
	require.Len(t, d.entries, 2)
	d.commit(t, 0, 10, 1)
	require.Equal(t, loopCallers, d.loop.size)
}
