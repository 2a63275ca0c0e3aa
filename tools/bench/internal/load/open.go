package load

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"trivet/internal/histogram"
)

// A Request is one operation.
type Request struct {
	Write bool
	Do    func(context.Context) error
}

// Open is an open loop: requests are due at random times (a Poisson process), whether or not earlier
// ones have completed. Latency counts from the due time, so a stall shows in every request it delays.
type Open struct {
	// Rate is the mean number of requests per second.
	Rate     int
	Duration time.Duration
	// Timeout is the latency above which a request counts as failed.
	Timeout time.Duration
	// MaxInFlight bounds the generator's memory. Requests beyond it are dropped.
	MaxInFlight int
	// Next returns the next request. It is called by one goroutine.
	Next func() Request
	// Sleep waits for the next due time.
	Sleep func(time.Duration) error
}

// Result holds the outcome of every request that was due.
type Result struct {
	// Reads and Writes hold the latencies of successes, and Failures those of errors and timeouts.
	Reads, Writes, Failures histogram.Histogram
	// Dropped requests were not sent.
	Dropped int
	// Elapsed is the duration of the load, or the time until the last success if that is longer.
	Elapsed time.Duration
	// Err is the first failure.
	Err error
}

// Succeeded returns the number of successful requests.
func (r *Result) Succeeded() int { return int(r.Reads.Count + r.Writes.Count) }

// Rate returns the successes per second.
func (r *Result) Rate() float64 { return float64(r.Succeeded()) / r.Elapsed.Seconds() }

// deadlineStep is how long requests share a context. One for each would cost more than some requests.
const deadlineStep = 5 * time.Millisecond

// Run offers the load and waits for all requests. Failed requests are part of the result.
func (o Open) Run(ctx context.Context) (*Result, error) {
	var (
		mu       sync.Mutex
		result   = &Result{Elapsed: o.Duration}
		inFlight atomic.Int64
		start    = time.Now()
	)
	do := func(ctx context.Context, r Request, due time.Duration) {
		defer inFlight.Add(-1)
		err := r.Do(ctx)
		now := time.Since(start)
		if err == nil && now-due > o.Timeout {
			err = context.DeadlineExceeded
		}
		mu.Lock()
		defer mu.Unlock()
		switch {
		case err != nil:
			if result.Failures.Add(now - due); result.Err == nil {
				result.Err = err
			}
			return
		case r.Write:
			result.Writes.Add(now - due)
		default:
			result.Reads.Add(now - due)
		}
		result.Elapsed = max(result.Elapsed, now)
	}

	var (
		pool    = workers{idle: make(chan func())}
		bounded context.Context
		renew   time.Duration
		err     error
	)
	for due := time.Duration(0); due < o.Duration; due += time.Duration(rand.ExpFloat64() * 1e9 / float64(o.Rate)) {
		if err = o.Sleep(due - time.Since(start)); err != nil || ctx.Err() != nil {
			break
		}
		if inFlight.Load() >= int64(o.MaxInFlight) {
			result.Dropped++
			continue
		}
		if due >= renew {
			var cancel context.CancelFunc
			renew = due + deadlineStep
			bounded, cancel = context.WithDeadline(ctx, start.Add(renew+o.Timeout))
			defer cancel()
		}
		inFlight.Add(1)
		ctx, r := bounded, o.Next()
		pool.run(func() { do(ctx, r, due) })
	}
	pool.wait()
	return result, errors.Join(err, ctx.Err())
}

// workers reuses goroutines, as a server with persistent connections does. New goroutines would
// penalize client libraries with deep stacks.
type workers struct {
	idle    chan func()
	running sync.WaitGroup
}

func (w *workers) run(f func()) {
	select {
	case w.idle <- f:
	default:
		w.running.Go(func() {
			for f := f; f != nil; f = <-w.idle {
				f()
			}
		})
	}
}

func (w *workers) wait() {
	close(w.idle)
	w.running.Wait()
}
