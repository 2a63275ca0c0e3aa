package readindex

import (
	"context"
	"errors"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// heldRounds returns rounds whose durations come from the channel.
func heldRounds(ctx context.Context) (*rounds, chan time.Duration, *atomic.Uint64) {
	takes, began := make(chan time.Duration, 16), new(atomic.Uint64)
	r := &rounds{ctx: ctx}
	r.spawn = func(f func()) bool { go f(); return true }
	r.f = func(ctx context.Context, _ int) (Index, error) {
		index := began.Add(1)
		select {
		case d := <-takes:
			time.Sleep(d) // virtual
		case <-ctx.Done():
			return Index{}, ctx.Err()
		}
		return Index{Index: index}, nil
	}
	return r, takes, began
}

// A reader returns exactly at its deadline, and within lateAfter of a cancellation.
func TestReaderHonorsItsDeadlineAndCancellationDuringASlowRound(t *testing.T) {
	const never = time.Hour
	for name, row := range map[string]struct {
		rounds       []time.Duration // the duration of each round
		comes        time.Duration   // when the reader arrives, after the first round begins
		timeout      time.Duration   // 0: cancelled
		cancelled    time.Duration   // after it arrives
		atMost       time.Duration
		wants        error
		wantsOutcome uint64
	}{
		"less time than a late round":                   {[]time.Duration{never}, 1 * time.Millisecond, 5 * time.Millisecond, 0, 5 * time.Millisecond, context.DeadlineExceeded, 0},
		"a little more":                                 {[]time.Duration{never}, 1 * time.Millisecond, lateAfter + 1, 0, lateAfter + 1, context.DeadlineExceeded, 0},
		"more than two, the second is late":             {[]time.Duration{lateAfter - 1, never}, 0, 2*lateAfter + 1, 0, 2*lateAfter + 1, context.DeadlineExceeded, 0},
		"less than two, the second becomes late":        {[]time.Duration{lateAfter - 1, never}, 0, lateAfter + lateAfter/2, 0, lateAfter + lateAfter/2, context.DeadlineExceeded, 0},
		"the round before is late already":              {[]time.Duration{never}, time.Second, 2*lateAfter + 1, 0, 2*lateAfter + 1, context.DeadlineExceeded, 0},
		"cancelled, the round before is late":           {[]time.Duration{never}, time.Second, 0, time.Millisecond, lateAfter, context.Canceled, 0},
		"cancelled, the round before becomes late":      {[]time.Duration{never}, time.Millisecond, 0, time.Millisecond, lateAfter, context.Canceled, 0},
		"cancelled, the second becomes late":            {[]time.Duration{lateAfter - 1, never}, 0, 0, time.Millisecond, lateAfter, context.Canceled, 0},
		"the outcome of a late round behind a late one": {[]time.Duration{time.Second, time.Second}, 0, never, 0, 2 * time.Second, nil, 2},
		"the outcome in time":                           {[]time.Duration{time.Millisecond, time.Millisecond}, 0, never, 0, 2 * time.Millisecond, nil, 2},
		"the outcome, with little time":                 {[]time.Duration{time.Millisecond, time.Millisecond}, 0, 3 * time.Millisecond, 0, 2 * time.Millisecond, nil, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				life, end := context.WithCancel(t.Context())
				r, takes, began := heldRounds(life)
				for _, d := range row.rounds {
					takes <- d
				}
				var first sync.WaitGroup
				first.Go(func() { _, _ = r.join(life) })
				synctest.Wait()
				require.EqualValues(t, 1, began.Load())
				time.Sleep(row.comes) // virtual
				ctx, cancel := context.WithCancel(t.Context())
				if row.timeout != 0 {
					ctx, cancel = context.WithTimeout(ctx, row.timeout)
				} else {
					time.AfterFunc(row.cancelled, cancel)
				}
				defer cancel()
				came := time.Now()
				ri, err := r.join(ctx)
				require.LessOrEqual(t, time.Since(came), row.atMost)
				if !errors.Is(err, row.wants) {
					require.Equal(t, row.wants, err)
				}
				require.Equal(t, row.wantsOutcome, ri.Index)
				end()
				time.Sleep(2 * never) // virtual: the rounds in flight end
				first.Wait()
			})
		})
	}
}

// unasked is a context whose Done must not be called, because that would create a timer.
type unasked struct {
	context.Context
	t *testing.T
}

func (c unasked) Done() <-chan struct{} {
	c.t.Error("Done was asked for")
	return c.Context.Done()
}

// Readers that arrive during a round share the next one. Unless a round is late, none calls Done on its
// context.
func TestConcurrentReadersShareARound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		life, end := context.WithCancel(t.Context())
		r, takes, began := heldRounds(life)
		var wg sync.WaitGroup
		var got [8]atomic.Uint64
		for i := range got {
			wg.Go(func() {
				ri, err := r.join(unasked{t.Context(), t})
				if err == nil {
					got[i].Store(ri.Index)
				}
			})
			synctest.Wait() // the first begins the round
		}
		takes <- time.Millisecond
		takes <- time.Millisecond
		wg.Wait()
		require.EqualValues(t, 2, began.Load())
		for i := range got {
			require.EqualValues(t, min(i+1, 2), got[i].Load())
		}
		end()
		synctest.Wait()
		_, err := r.join(life)
		require.ErrorIs(t, err, context.Canceled)
	})
}

// If the last round was shared, runnable readers get to join before the next one begins.
func TestRoundsYieldToRunnableReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		life, end := context.WithCancel(t.Context())
		defer end()
		r := &rounds{ctx: life}
		r.spawn = func(f func()) bool { go f(); return true }
		r.f = func(context.Context, int) (Index, error) { return Index{}, nil }
		var acked atomic.Int32
		ask := func(callers int) {
			for range callers {
				go func() {
					if _, err := r.join(life); err == nil {
						acked.Add(1)
					}
				}()
			}
		}
		r.lanes[0].yield.Shared = 2
		r.lanes[0].yield.GiveWay = func() {
			r.lanes[0].yield.GiveWay = func() {}
			ask(7)
			time.Sleep(time.Microsecond) // virtual: until all others wait
		}
		ask(1)
		time.Sleep(time.Second) // virtual
		require.EqualValues(t, 8, acked.Load())
		require.EqualValues(t, 1, r.done.Load(), "a round for all eight")
	})
}

// Readers arrive at random, two per round trip, and rounds complete out of order.
func TestRoundsOverlapOnlyWithLongRoundTrips(t *testing.T) {
	for roundTrip, overlaps := range map[time.Duration]bool{200 * time.Microsecond: false, 2 * time.Millisecond: true, 50 * time.Millisecond: true} {
		synctest.Test(t, func(t *testing.T) {
			life, end := context.WithCancel(t.Context())
			defer end()
			r, _, _ := heldRounds(life)
			var inUse [maxRounds]atomic.Bool
			r.f = func(_ context.Context, lane int) (Index, error) {
				assert.False(t, inUse[lane].Swap(true), "two rounds in one lane")
				defer inUse[lane].Store(false)
				assert.True(t, overlaps || lane == 0)
				asked := time.Now()
				time.Sleep(roundTrip + roundTrip/20*time.Duration(lane%2)) // virtual
				return Index{Asked: asked}, nil
			}
			const readers = 4000
			var wg sync.WaitGroup
			var total atomic.Int64
			random := rand.New(rand.NewPCG(1, 2))
			for range readers {
				time.Sleep(time.Duration(random.ExpFloat64() * float64(roundTrip/2))) // virtual
				wg.Go(func() {
					began := time.Now()
					ri, err := r.join(life)
					assert.NoError(t, err)
					assert.False(t, ri.Asked.Before(began), "the round began before the read")
					total.Add(int64(time.Since(began)))
				})
			}
			wg.Wait()
			if overlaps {
				require.Less(t, float64(total.Load())/readers/float64(roundTrip), 1.1, "round trips per read")
			}
		})
	}
}

func BenchmarkRoundsJoin(b *testing.B) {
	ctx, cancel := context.WithTimeout(b.Context(), time.Hour)
	defer cancel()
	r := &rounds{ctx: ctx}
	r.spawn = func(f func()) bool { go f(); return true }
	r.f = func(context.Context, int) (Index, error) {
		runtime.Gosched() // lets all other readers arrive meanwhile
		return Index{}, nil
	}
	b.ReportAllocs()
	b.SetParallelism(64)
	b.RunParallel(func(pb *testing.PB) {
		own, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		for pb.Next() {
			_, _ = r.join(own)
		}
	})
}
