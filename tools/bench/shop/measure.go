package main

import (
	"context"
	"fmt"
	"log"
	"time"
)

type workload struct {
	name    string
	op      operation
	callers int
	// scaled workloads are repeated at every size.
	scaled bool
}

// Workloads that add orders come last, so that the others see the preloaded size.
var workloads = []workload{
	{"query", (*contestant).query, 64, true},
	{"job", (*contestant).job, 20, false},
	{"job", (*contestant).job, 64, true},
	{"job", (*contestant).job, 200, false},
	{"insert", (*contestant).insert, 64, true},
	{"purchase", (*contestant).purchase, 64, false},
}

// compare runs a workload on both contestants in alternating turns and prints a table row. CPU time
// includes background work during the other's turns.
func compare(ctx context.Context, pair []*contestant, w workload, turns int, turn time.Duration) error {
	var (
		samples [2]sample
		cpu     [2]float64
		err     error
	)
	for i, c := range pair {
		if err = c.run(ctx, &sample{}, w.op, w.callers, 0, sleep(turn/2)); err != nil { // warm-up
			return err
		}
		if cpu[i], err = c.cpu(); err != nil {
			return err
		}
	}
	low, high := 0.0, 0.0
	for n := range turns {
		var round [2]sample
		for i, c := range pair {
			if err := c.run(ctx, &round[i], w.op, w.callers, 0, sleep(turn)); err != nil {
				return err
			}
			samples[i].latency.Merge(&round[i].latency)
			samples[i].elapsed += round[i].elapsed
		}
		ratio := round[0].rate() / round[1].rate()
		if high = max(high, ratio); n == 0 || ratio < low {
			low = ratio
		}
	}
	for i, c := range pair {
		now, err := c.cpu()
		if err != nil {
			return err
		}
		cpu[i] = (now - cpu[i]) * 1e6 / float64(samples[i].latency.Count)
	}
	fmt.Printf("| %s | %d | %d | %.0f | %.0f | %.2f (%.2f to %.2f) | %.0f | %.0f |\n", w.name, pair[0].preloaded, w.callers,
		samples[0].rate(), samples[1].rate(), samples[0].rate()/samples[1].rate(), low, high, cpu[0], cpu[1])
	return nil
}

// backfill prints the latency of a light load of inserts before and during an index build.
func (c *contestant) backfill(ctx context.Context, baseline time.Duration) error {
	const pause = 10 * time.Millisecond
	var before, during sample
	if err := c.run(ctx, &before, (*contestant).insert, clients, pause, sleep(baseline)); err != nil {
		return err
	}
	if err := c.run(ctx, &during, (*contestant).insert, clients, pause, func() error { return c.store.backfill(ctx) }); err != nil {
		return err
	}
	const unit = 100 * time.Microsecond
	fmt.Printf("| %s | %v | %v | %v | %v |\n", c.name, during.elapsed.Round(100*time.Millisecond),
		before.latency.Quantile(0.99).Round(unit), during.latency.Quantile(0.99).Round(unit), during.latency.Max.Round(unit))
	return nil
}

// grow preloads both contestants to a size and waits until they are idle.
func grow(ctx context.Context, pair []*contestant, size int) error {
	for _, c := range pair {
		start := time.Now()
		if err := c.store.preload(ctx, c.preloaded, size); err != nil {
			return fmt.Errorf("preload %s: %w", c.name, err)
		}
		log.Printf("%s: added %d orders and jobs in %v", c.name, size-c.preloaded, time.Since(start).Round(time.Second))
		c.preloaded = size
	}
	for _, c := range pair {
		if err := c.settle(); err != nil {
			return err
		}
	}
	return nil
}
