package groupcommit

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/trivetpb"
)

// While the processors are contended, the next batch waits for the callers of the last, whether
// batches are entries or forwards. It waits for nobody if they are not, if the last batch had one
// caller, or once the node takes nothing more.
func TestCallersAreWaitedForUntilTheyAreBack(t *testing.T) {
	for _, leads := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			d := newFakeQueue()
			d.leaderIs = "n2"
			if leads {
				d.lead(3)
			}
			contended := true
			d.CPUContended = func() bool { return contended }
			submit := func(callers int) (left time.Duration) {
				for range callers {
					_, problem := d.submit(commandsOf(2, 10), false)
					require.Nil(t, problem)
					left = d.dispatchAll()
				}
				return left
			}
			groups := func() (sizes []int) {
				for _, g := range d.sent {
					sizes = append(sizes, g.count/2)
				}
				for i := range d.entries {
					var e trivetpb.Entry
					require.NoError(t, e.UnmarshalVT(d.entries[i].Data))
					sizes = append(sizes, len(e.Commands)/2)
				}
				return sizes
			}
			land := func() time.Duration {
				i := len(d.entries) + len(d.sent) - 1
				if leads {
					d.commit(t, i, uint64(10+i), 2*groups()[i])
				} else {
					d.Forwarded(d.sent[i], okResults(d.sent[i].count), nil, nil)
				}
				return d.dispatchAll()
			}

			submit(1 + 4)
			require.Zero(t, land())
			require.Equal(t, []int{1, 4}, groups(), "one alone is not waited for")
			submit(2)
			time.Sleep(time.Millisecond)
			require.Equal(t, 2*time.Millisecond, land(), "twice as long as the group took")
			require.Equal(t, 2*time.Millisecond, submit(1))
			time.Sleep(2*time.Millisecond - 1)
			require.Equal(t, time.Millisecond+1, submit(2), "one more has come, and it has an end")
			require.Equal(t, []int{1, 4}, groups())
			require.Zero(t, submit(1))
			require.Equal(t, []int{1, 4, 6}, groups(), "all four are back, and two waited")

			submit(1)
			time.Sleep(time.Millisecond)
			require.NotZero(t, land(), "the six are waited for")
			contended = false
			require.Zero(t, d.dispatchAll())
			require.Equal(t, []int{1, 4, 6, 1}, groups())
			require.EqualValues(t, 2, d.stats.Held)
			contended = true
			submit(6)
			land()
			require.Equal(t, []int{1, 4, 6, 1, 6}, groups())
			submit(1)
			time.Sleep(time.Millisecond)
			require.NotZero(t, land())
			<-d.wake
			d.Close(&trivetpb.Problem{})
			<-d.wake
			require.Zero(t, d.dispatchAll(), "nobody can come")
			require.Equal(t, []int{1, 4, 6, 1, 6, 1}, groups())
		})
	}
}

// A proposal whose caller has given up is not waited for, nor is one of the node's own.
func TestWhoCannotReturnIsNotWaitedFor(t *testing.T) {
	for _, set := range []func(*Proposal){
		func(p *Proposal) { p.gaveUp = true },
		func(p *Proposal) { p.then = func(*trivetpb.Result) {} },
	} {
		d := newDelayedQueue(t, 0)
		for range 3 {
			p, problem := d.submit(commandsOf(1, 10), false)
			require.Nil(t, problem)
			set(p)
		}
		d.dispatchAll()
		d.submit(commandsOf(1, 10), false)
		d.Queue.entries[1].sentAt = time.Now().Add(-time.Minute)
		d.commit(t, 0, 10, 3)
		require.Zero(t, d.dispatchAll())
		require.Len(t, d.entries, 2)
	}
}

// newDelayedQueue returns a fakeQueue with one write in its queue, held for that many callers of an
// entry; with none if there are none.
func newDelayedQueue(t *testing.T, callers int) *fakeQueue {
	d := newFakeQueue()
	d.lead(3)
	d.InFlight = 1
	d.CPUContended = func() bool { return true }
	for range callers {
		d.submit(commandsOf(1, 10), false)
	}
	d.dispatchAll()
	if callers > 0 {
		d.submit(commandsOf(1, 10), false)
		d.Queue.entries[1].sentAt = time.Now().Add(-time.Minute)
		d.commit(t, 0, 10, callers)
		require.Positive(t, d.dispatchAll())
		require.Len(t, d.entries, 1)
	}
	return d
}

// The dispatcher is woken by who comes last.
func TestTheLastWhoReturnsWakes(t *testing.T) {
	d := newDelayedQueue(t, 3)
	for len(d.wake) > 0 {
		<-d.wake
	}
	d.submit(commandsOf(1, 10), false)
	d.submit(commandsOf(1, 10), false)
	require.Empty(t, d.wake)
	d.submit(commandsOf(1, 10), false)
	require.NotEmpty(t, d.wake)
	require.Zero(t, d.dispatchAll())
	require.Len(t, d.entries, 2)
	<-d.wake
	d.submit(commandsOf(1, 10), false)
	require.NotEmpty(t, d.wake, "nobody is waited for")
}

// A tick of the clock that lands is nobody's, and changes nothing.
func TestATickDoesNotEndTheWait(t *testing.T) {
	d := newDelayedQueue(t, 3)
	batch := &Batch{}
	d.note(batch, 3)
	d.Apply(d.logOf(batch, nil))
	d.commit(t, 1, 11, 0)
	require.Positive(t, d.dispatchAll())
}

// With a leader of another term, nobody is waited for any more.
func TestANewLeaderHoldsNothing(t *testing.T) {
	d := newDelayedQueue(t, 3)
	d.leaderIs = ""
	d.StepDown(0)
	require.Zero(t, d.dispatchAll())
	d.lead(4)
	require.Zero(t, d.dispatchAll())
	require.Len(t, d.entries, 2)

	d = newDelayedQueue(t, 0)
	d.leaderIs = "n2"
	d.StepDown(0)
	for range 3 {
		d.submit(commandsOf(1, 10), false)
	}
	d.dispatchAll()
	d.submit(commandsOf(1, 10), false)
	d.sent[0].sentAt = time.Now().Add(-time.Minute)
	d.Forwarded(d.sent[0], okResults(3), nil, nil)
	require.Positive(t, d.dispatchAll())
	d.leaderIs = "n3"
	require.Zero(t, d.dispatchAll())
	require.Equal(t, []string{"n2", "n3"}, d.sentTo)
}

// It ends if nobody comes for a while, in any case after some time; who comes later does
// not count.
func TestReturningHasAnEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		took := 2 * time.Millisecond
		var r batchDelay
		r.completed(8, 0, true, took, time.Now())
		require.Equal(t, 2*took, r.hold(time.Now()))
		for range 5 {
			time.Sleep(took / 2)
			r.returned()
			require.Positive(t, r.hold(time.Now()))
		}
		time.Sleep(took / 2)
		r.returned()
		require.Equal(t, 5, r.came)
		require.Zero(t, r.hold(time.Now()))
		r.returned()
		require.Zero(t, r.hold(time.Now()))

		r = batchDelay{}
		r.completed(4, 0, true, time.Minute, time.Now())
		require.Equal(t, delayPause, r.hold(time.Now()))
		r.last = time.Now().Add(time.Hour)
		require.Equal(t, delayMost, r.hold(time.Now()))
	})
}

// What is expected of the next batch is learned from how many came, how fast, and from how
// many others were about.
func TestWhoReturnsIsLearned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers, took, pause = 8, 2 * time.Millisecond, 4 * time.Millisecond
		var r batchDelay
		others := 0
		// Batch lands, has some come back, each after a while, and says for how long it
		// was held.
		slowly := func(back int, after time.Duration) time.Duration {
			at := time.Now()
			r.paid = 0 // TestAWaitInVainIsForgiven has that
			r.completed(callers, others, true, took, at)
			for range back {
				if r.hold(time.Now()) > 0 {
					time.Sleep(after)
				}
				r.returned()
			}
			for left := r.hold(time.Now()); left > 0; left = r.hold(time.Now()) {
				time.Sleep(left)
			}
			return time.Since(at)
		}
		group := func(back int) time.Duration { return slowly(back, 0) }
		// rests says that so many batches are not held, but the one after them.
		rests := func(groups int) {
			t.Helper()
			for i := range groups {
				require.Zero(t, slowly(8, 1), i)
			}
			require.EqualValues(t, 8, slowly(8, 1))
		}
		require.Zero(t, group(8))
		for range 3 {
			require.Equal(t, pause, group(6), "more came before, or it is tried whether they do")
			for range delayMet {
				require.Zero(t, group(6), "as many as the last time")
			}
		}
		require.Equal(t, pause, group(5))
		for range delayMet {
			require.Zero(t, group(5))
		}

		require.Equal(t, pause, group(4))
		rests(delayMet)
		require.Equal(t, pause, group(4))
		rests(delayMet)
		require.Equal(t, pause, group(7), "all are tried again")
		for range delayMet - 1 {
			require.Zero(t, group(7))
		}
		require.Equal(t, 3*took, slowly(8, took/2), "too slow")
		for n := delayMet; n < 4*delayRest; n *= 2 {
			for range min(n, delayRest) {
				require.Zero(t, slowly(8, 1))
			}
			require.Equal(t, pause, group(0), "in vain again")
		}
		rests(delayRest)

		others = 2
		require.EqualValues(t, 8, slowly(8, 1))
		others = 3
		rests(1 + delayMet)
		others = 0
		require.Equal(t, pause, group(6))
		others = 4
		require.Equal(t, 6*time.Nanosecond, slowly(6, 1), "two of the four were absent")
		others = 5
		rests(1 + delayMet)
	})
}

// One wait in vain costs no more than two that paid have saved. So only more of them keep the next batches from being
// waited for.
func TestAWaitInVainIsForgiven(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r batchDelay
		waits := func(back int) bool {
			r.completed(8, 0, true, time.Millisecond, time.Now())
			held := r.hold(time.Now()) > 0
			for range back {
				r.returned()
			}
			for left := r.hold(time.Now()); left > 0; left = r.hold(time.Now()) {
				time.Sleep(left)
			}
			return held
		}
		for range 100 {
			require.True(t, waits(8))
			require.True(t, waits(8))
			require.True(t, waits(0))
		}
		for range paidMost {
			require.True(t, waits(8))
		}
		for range paidMost/paidCost + 1 {
			require.True(t, waits(0))
		}
		for range delayMet {
			require.False(t, waits(8), "most were in vain")
		}
		require.True(t, waits(8))
	})
}

// Callers of more than a batch can have are not waited for, and it is looked again after some batches.
func TestOnlyWhoFitsIntoABatchIsWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r batchDelay
		now := time.Now()
		r.completed(1, 5, true, time.Millisecond, now)
		require.Zero(t, r.hold(now), "one caller")
		r.completed(4, 2, false, time.Millisecond, now)
		require.Zero(t, r.hold(now))
		for range delayMet {
			r.completed(4, 2, true, time.Millisecond, now)
			require.Zero(t, r.hold(now))
		}
		r.completed(2, 5, true, time.Millisecond, now)
		require.NotZero(t, r.hold(now))
		r.returned()
		r.returned()
		require.Zero(t, r.hold(now))
		r.completed(2, 1, true, time.Millisecond, now)
		require.NotZero(t, r.hold(now), "one more is not many")
	})
	for _, c := range []struct {
		completed, waiting, commands, size int
		waits                              bool
	}{
		{4, 2, 1, 10, true},
		{maxBatchCommands / 2, maxBatchCommands / 2, 1, 10, true},
		{maxBatchCommands / 2, maxBatchCommands/2 + 1, 1, 10, false},
		{2, 1, maxBatchCommands/3 + 1, 10, false},
		{2, 1, maxBatchCommands / 3, 10, true},
		{2, 1, 1, maxBatchBytes / 4, true},
		{2, 1, 1, maxBatchBytes / 3, false},
	} {
		d := newDelayedQueue(t, 0)
		submit := func(callers int) {
			for range callers {
				_, problem := d.submit(commandsOf(c.commands, c.size), c.commands >= largeProposal) // which wait only if forwarded
				require.Nil(t, problem)
			}
		}
		submit(c.completed)
		d.dispatchAll()
		require.Len(t, d.entries, 1)
		submit(c.waiting)
		d.Queue.entries[1].sentAt = time.Now().Add(-time.Minute)
		d.commit(t, 0, 10, c.completed*c.commands)
		require.Equal(t, c.waits, d.dispatchAll() > 0, c)
	}
}

// What arrives in its own time is not gathered into larger and larger batches.
func TestWhoArrivesInTheirOwnTimeIsNotHeld(t *testing.T) {
	for _, each := range []int{5, 10, 25} {
		arriveInTheirOwnTime(t, each)
	}
}

func arriveInTheirOwnTime(t *testing.T, each int) {
	synctest.Test(t, func(t *testing.T) {
		d := newDelayedQueue(t, 0)
		const took, groups = 10 * time.Millisecond, 1000
		stop := make(chan struct{})
		committed := 0
		d.Apply = func(l raft.Log) {
			d.entries = append(d.entries, l)
			time.AfterFunc(took, func() {
				var e trivetpb.Entry
				require.NoError(t, e.UnmarshalVT(l.Data))
				committed++
				d.commit(t, len(d.entries)-1, uint64(10+committed), len(e.Commands))
			})
		}
		go d.Dispatch(stop)
		for range each * groups {
			_, problem := d.submit(commandsOf(1, 10), false)
			require.Nil(t, problem)
			time.Sleep(took / time.Duration(each))
		}
		synctest.Wait()
		require.Less(t, d.stats.Held, uint64(groups/20))
		require.Greater(t, committed, groups*9/10)
		close(stop)
		time.Sleep(time.Minute)
	})
}
