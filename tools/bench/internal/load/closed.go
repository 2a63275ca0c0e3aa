package load

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"trivet/internal/histogram"
)

// A Sample covers one or more runs of a closed loop.
type Sample struct {
	Latency histogram.Histogram
	Elapsed time.Duration
}

// Rate returns the operations per second.
func (s *Sample) Rate() float64 { return float64(s.Latency.Count) / s.Elapsed.Seconds() }

// Closed is a closed loop: each caller starts an operation when its previous one has completed.
type Closed struct {
	Callers int
	// Pause follows each operation, and is not part of its latency.
	Pause time.Duration
	Do    func(ctx context.Context, caller int) error
}

// Run runs the loop until during returns, and adds the result to s. It waits for the operations in
// flight and counts them. Any failure is an error.
func (c Closed) Run(ctx context.Context, s *Sample, during func() error) error {
	var (
		wg        sync.WaitGroup
		stop      atomic.Bool
		latencies = make([]histogram.Histogram, c.Callers)
		failed    = make(chan error, c.Callers)
		start     = time.Now()
	)
	for i := range c.Callers {
		wg.Go(func() {
			for !stop.Load() {
				began := time.Now()
				if err := c.Do(ctx, i); err != nil {
					failed <- err
					return
				}
				latencies[i].Add(time.Since(began))
				time.Sleep(c.Pause)
			}
		})
	}
	err := during()
	stop.Store(true)
	wg.Wait()
	s.Elapsed += time.Since(start)
	for i := range latencies {
		s.Latency.Merge(&latencies[i])
	}
	close(failed)
	return errors.Join(err, <-failed)
}

// For returns an argument of Closed.Run that ends the loop after d.
func For(d time.Duration) func() error {
	return func() error { time.Sleep(d); return nil }
}
