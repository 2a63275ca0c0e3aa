package main

import (
	"context"
	"log"
	"math"

	"trivet/bench/internal/load"
	"trivet/bench/internal/systems"
)

// overload finds each contestant's peak throughput, and then offers twice as much. The generator drops
// nothing: only the client, the servers and the timeout limit the backlog.
func (b *bench) overload(ctx context.Context, s scenario) error {
	return withPools(ctx, s, func(pools []*pool) error {
		for _, p := range pools {
			if err := b.overloadOne(ctx, p); err != nil {
				return p.wrap(err)
			}
		}
		return nil
	})
}

func (b *bench) overloadOne(ctx context.Context, p *pool) error {
	peak := 0.0
	for rate := 8000; rate < 1_000_000; rate *= 2 {
		t, err := b.takeTurn(ctx, p, rate)
		if err != nil {
			return err
		}
		if peak = max(peak, t.Served); t.Served < 0.8*float64(rate) {
			break
		}
	}
	r, err := p.offer(ctx, max(100, int(2*peak)), 5*b.turn, math.MaxInt)
	if err != nil {
		return err
	}
	log.Printf("  %s: %d requests failed; the first: %v", p.name, r.Failures.Count, r.Err)
	memory, err := load.MemoryMiB(p.cluster.PIDs())
	b.report.add("Peak requests/s", p, peak)
	b.report.add("Successes/s at twice the peak", p, float64(r.Succeeded())/r.Elapsed.Seconds())
	b.report.add("Median time to fail at twice the peak, ms", p, milliseconds(r.Failures.Quantile(0.5)))
	b.report.add("Memory per member after overload, MiB", p, memory/systems.Members)
	return err
}
