package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"trivet/bench/internal/load"
	"trivet/bench/internal/systems"
	"trivet/internal/histogram"
)

// A contestant is a running system with its clients.
type contestant struct {
	name    string
	cluster systems.Cluster
	store   store
	// preloaded is the number of preloaded orders, and of jobs.
	preloaded int
	// inserted counts the other orders, and purchased those that took stock.
	inserted, purchased atomic.Int64
}

// An operation is one step of a closed loop.
type operation func(c *contestant, ctx context.Context, caller int) error

// firstNewOrder is above the ID of every preloaded order.
const firstNewOrder = 1_000_000_000

func (c *contestant) newOrder() order {
	return newOrder(firstNewOrder+int(c.inserted.Add(1)), c.preloaded/ordersPerCustomer)
}

func (c *contestant) purchase(ctx context.Context, caller int) error {
	c.purchased.Add(1)
	return c.store.purchase(ctx, caller, c.newOrder())
}

func (c *contestant) insert(ctx context.Context, caller int) error {
	return c.store.insert(ctx, caller, c.newOrder())
}

func (c *contestant) job(ctx context.Context, caller int) error { return c.store.job(ctx, caller) }

func (c *contestant) query(ctx context.Context, caller int) error {
	n, err := c.store.query(ctx, caller, customerName(rand.IntN(c.preloaded/ordersPerCustomer)))
	if err == nil && n != pageSize {
		return fmt.Errorf("a query returned %d orders instead of %d", n, pageSize)
	}
	return err
}

func (c *contestant) checkStock(ctx context.Context) error {
	stock, err := c.store.stock(ctx)
	if want := initialStock - int(c.purchased.Load()); err == nil && stock != want {
		return fmt.Errorf("the stock is %d instead of %d", stock, want)
	}
	return err
}

// A sample covers one or more runs of a closed loop.
type sample struct {
	latency histogram.Histogram
	elapsed time.Duration
}

func (s *sample) rate() float64 { return float64(s.latency.Count) / s.elapsed.Seconds() }

// run repeats op in every caller until during returns, and adds the result to s. It waits for the
// operations in flight and counts them. Any failure is an error.
func (c *contestant) run(ctx context.Context, s *sample, op operation, callers int, pause time.Duration, during func() error) error {
	var (
		wg        sync.WaitGroup
		stop      atomic.Bool
		latencies = make([]histogram.Histogram, callers)
		failed    = make(chan error, callers)
		start     = time.Now()
	)
	for i := range callers {
		wg.Go(func() {
			for !stop.Load() {
				began := time.Now()
				if err := op(c, ctx, i); err != nil {
					failed <- err
					return
				}
				latencies[i].Add(time.Since(began))
				time.Sleep(pause)
			}
		})
	}
	err := during()
	stop.Store(true)
	wg.Wait()
	s.elapsed += time.Since(start)
	for i := range latencies {
		s.latency.Merge(&latencies[i])
	}
	close(failed)
	if err = errors.Join(err, <-failed); err != nil {
		return fmt.Errorf("%s: %w", c.name, err)
	}
	return nil
}

func sleep(d time.Duration) func() error {
	return func() error { time.Sleep(d); return nil }
}

// cpu returns the CPU seconds that all server processes have used.
func (c *contestant) cpu() (float64, error) {
	return load.CPUSeconds(func() []int { return systems.AllPIDs(c.cluster) })
}

// settle waits up to 20 seconds for background work, such as a snapshot, to end.
func (c *contestant) settle() error {
	last := -1.0
	for range 40 {
		now, err := c.cpu()
		if err != nil || now-last < 0.035 {
			return err
		}
		last = now
		time.Sleep(500 * time.Millisecond)
	}
	return nil
}
