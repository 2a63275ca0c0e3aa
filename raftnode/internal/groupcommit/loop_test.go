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
	for range loopCreditMost {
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
		})
	}
}

func TestALoopEnds(t *testing.T) {
	for name, c := range map[string]struct {
		callers int
		late    time.Duration
		rounds  int // that are waited for
	}{
		"a caller has left":     {callers: loopCallers - 1, rounds: 3},
		"a stranger writes too": {callers: loopCallers + 1, rounds: 3},
		"one keeps all waiting": {callers: loopCallers, late: 3 * batchTime, rounds: loopCreditMost},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := lastingLoop(t, 0)
			for range 100 {
				require.True(t, l.round(loopCallers, 2*batchTime), name)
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

// The queue waits longer for callers in a loop than for others, unless they may come back at another member, the processors are not
// contended, or the term is another.
func TestTheQueueWaitsForALoop(t *testing.T) {
	for name, c := range map[string]struct {
		forwarded bool
		then      func(*fakeQueue)
		held      time.Duration
	}{
		"in a loop":     {held: delayPause},
		"forwarded":     {forwarded: true, held: pauseTimes * batchTime},
		"not contended": {then: func(d *fakeQueue) { d.CPUContended = nil }},
		"a new term":    {then: func(d *fakeQueue) { d.StepDown(0); d.lead(4) }},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := newDelayedQueue(t, 0)
			for i := range loopSeen {
				for range loopCallers {
					d.submit(commandsOf(1, 10), c.forwarded)
				}
				require.Zero(t, d.dispatchAll(), name)
				time.Sleep(batchTime)
				d.commit(t, i, uint64(10+i), loopCallers)
			}
			if c.then != nil {
				c.then(d)
			}
			d.submit(commandsOf(1, 10), c.forwarded)
			require.Equal(t, c.held, d.dispatchAll(), name)
		})
	}
}
