package main

import (
	"context"
	"fmt"
	"log"
	"time"

	"trivet/bench/internal/load"
	"trivet/bench/internal/shop"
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
	{"query", (*shop.Shop).Query, 64, true},
	{"job", (*shop.Shop).Job, 20, false},
	{"job", (*shop.Shop).Job, 64, true},
	{"job", (*shop.Shop).Job, 200, false},
	{"insert", (*shop.Shop).Insert, 64, true},
	{"purchase", (*shop.Shop).Purchase, 64, false},
}

// compare runs a workload on both contestants in alternating turns and prints a table row. CPU time
// includes background work during the other's turns.
func compare(ctx context.Context, pair []*contestant, w workload, turns int, turn time.Duration) error {
	var (
		samples [2]load.Sample
		cpu     [2]float64
		err     error
	)
	for i, c := range pair {
		if err = c.run(ctx, &load.Sample{}, w.op, w.callers, 0, load.For(turn/2)); err != nil { // warm-up
			return err
		}
		if cpu[i], err = load.CPUSeconds(c.cluster.PIDs); err != nil {
			return err
		}
	}
	low, high := 0.0, 0.0
	for n := range turns {
		var round [2]load.Sample
		for i, c := range pair {
			if err := c.run(ctx, &round[i], w.op, w.callers, 0, load.For(turn)); err != nil {
				return err
			}
			samples[i].Latency.Merge(&round[i].Latency)
			samples[i].Elapsed += round[i].Elapsed
		}
		ratio := round[0].Rate() / round[1].Rate()
		if high = max(high, ratio); n == 0 || ratio < low {
			low = ratio
		}
	}
	for i, c := range pair {
		now, err := load.CPUSeconds(c.cluster.PIDs)
		if err != nil {
			return err
		}
		cpu[i] = (now - cpu[i]) * 1e6 / float64(samples[i].Latency.Count)
	}
	fmt.Printf("| %s | %d | %d | %.0f | %.0f | %.2f (%.2f to %.2f) | %.0f | %.0f |\n", w.name, pair[0].Preloaded, w.callers,
		samples[0].Rate(), samples[1].Rate(), samples[0].Rate()/samples[1].Rate(), low, high, cpu[0], cpu[1])
	return nil
}

// backfill prints the latency of a light load of inserts before and during an index build.
func (c *contestant) backfill(ctx context.Context, baseline time.Duration) error {
	const pause = 10 * time.Millisecond
	var before, during load.Sample
	if err := c.run(ctx, &before, (*shop.Shop).Insert, clients, pause, load.For(baseline)); err != nil {
		return err
	}
	if err := c.run(ctx, &during, (*shop.Shop).Insert, clients, pause, func() error { return c.Backfill(ctx) }); err != nil {
		return err
	}
	const unit = 100 * time.Microsecond
	fmt.Printf("| %s | %v | %v | %v | %v |\n", c.name, during.Elapsed.Round(100*time.Millisecond),
		before.Latency.Quantile(0.99).Round(unit), during.Latency.Quantile(0.99).Round(unit), during.Latency.Max.Round(unit))
	return nil
}

// grow preloads both contestants to a size and waits until they are idle.
func grow(ctx context.Context, pair []*contestant, size int) error {
	for _, c := range pair {
		start := time.Now()
		if err := c.Grow(ctx, size); err != nil {
			return fmt.Errorf("preload %s: %w", c.name, err)
		}
		log.Printf("%s: grew to %d orders and jobs in %v", c.name, size, time.Since(start).Round(time.Second))
	}
	for _, c := range pair {
		if err := load.Settle(c.cluster.PIDs); err != nil {
			return err
		}
	}
	return nil
}
