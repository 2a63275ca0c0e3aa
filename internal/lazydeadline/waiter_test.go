package lazydeadline

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A wait ends at the moment at which a select on Done would, and Err says why. That holds for a second one beside it too.
func TestAWaitEndsWithItsContext(t *testing.T) {
	type ends struct{ done, parent, call func() }
	const deadline = 3 * time.Second
	for name, row := range map[string]struct {
		happens func(ends) // after a second
		took    time.Duration
		wants   error
	}{
		"done":         {func(e ends) { e.done() }, time.Second, nil},
		"its deadline": {func(ends) {}, deadline, context.DeadlineExceeded},
		"its parent":   {func(e ends) { e.parent() }, time.Second, context.Canceled},
		"the call":     {func(e ends) { e.call() }, time.Second, context.Canceled},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var w Waiter
				for round := range 6 { // the later ones have the timers of the earlier
					parent, cancel := context.WithCancel(t.Context())
					defer cancel()
					began, done := time.Now(), make(chan struct{})
					p := New(parent, began.Add(deadline))
					defer p.End()
					if round%3 == 2 {
						_ = p.Done()
					}
					time.AfterFunc(time.Second, func() { row.happens(ends{func() { close(done) }, cancel, p.End}) })
					var waits sync.WaitGroup
					for range 1 + round%2 {
						waits.Go(func() {
							if got := w.Wait(p, done); got != (row.wants == nil) || time.Since(began) != row.took || p.Err() != row.wants {
								t.Errorf("round %d: %v after %v, with %v", round, got, time.Since(began), p.Err())
							}
						})
					}
					waits.Wait()
				}
			})
		})
	}
}

func TestAWaitUnderAContextThatHasEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w Waiter
		began := time.Now()
		ended := New(t.Context(), began.Add(time.Hour))
		ended.End()
		other, cancel := context.WithCancel(t.Context())
		cancel()
		for _, ctx := range []context.Context{ended, New(t.Context(), began.Add(-time.Second)), other} {
			require.False(t, w.Wait(ctx, nil))
			require.Error(t, ctx.Err())
		}
		require.Zero(t, time.Since(began))
	})
}

// The end of a call must not fire the timer that it once had, which may be another call's by then.
func TestTheEndOfACallLeavesOtherWaitsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w Waiter
		closed := make(chan struct{})
		close(closed)
		for range 8 { // the race detector has sync.Pool drop some
			first := New(t.Context(), time.Now().Add(time.Second))
			require.True(t, w.Wait(first, closed))
			time.AfterFunc(time.Millisecond, first.End)
			second, done := New(t.Context(), time.Now().Add(time.Minute)), make(chan struct{})
			time.AfterFunc(time.Second, func() { close(done) })
			require.True(t, w.Wait(second, done))
			require.Nil(t, second.timed, "its timer has fired")
		}
	})
}

func TestAWaitMakesNoContext(t *testing.T) {
	var w Waiter
	done := make(chan struct{})
	close(done)
	p := New(t.Context(), time.Now().Add(time.Hour))
	// A new timer would be three. The race detector has sync.Pool drop a quarter.
	require.Less(t, testing.AllocsPerRun(1000, func() { w.Wait(p, done) }), 2.0)
	require.Nil(t, p.timed)
}
