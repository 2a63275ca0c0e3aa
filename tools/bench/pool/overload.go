package main

import (
	"context"
	"errors"
	"log"
	"math"

	"trivet/bench/internal/load"
	"trivet/bench/internal/systems"
)

// overload finds each contestant's peak throughput, and then offers twice as much. The generator drops
// nothing: only the client, the servers and the timeout limit the backlog.
func (b *bench) overload(ctx context.Context, s scenario) error {
	return eachAlone(ctx, s, func(p *pool) error { return b.overloadOne(ctx, p) })
}

func (b *bench) overloadOne(ctx context.Context, p *pool) error {
	log.Printf("  %s", p.name)
	var saturated load.Sample
	loop := p.closedLoop(256)
	// The warm-up fills the history and starts the cycle of snapshots.
	if err := errors.Join(loop.Run(ctx, new(load.Sample), load.For(6*b.turn)), loop.Run(ctx, &saturated, load.For(4*b.turn))); err != nil {
		return err
	}
	rate := max(100, int(2*saturated.Rate()))
	b.report.add("Peak puts of 16 KiB per second", p, saturated.Rate())
	if p.options.NetHTTP { // the Go client limits its own backlog
		r, err := p.offer(ctx, rate, 4*b.turn, 256)
		if err != nil {
			return err
		}
		b.report.add("Successes/s at twice the peak, with at most 256 in flight", p, r.Rate())
	}
	r, err := p.offer(ctx, rate, 10*b.turn, math.MaxInt)
	if err != nil {
		return err
	}
	memory, err := load.MemoryMiB(p.cluster.PIDs())
	b.report.add("Successes/s at twice the peak", p, r.Rate())
	b.report.add("Median time to fail at twice the peak, ms", p, milliseconds(r.Failures.Quantile(0.5)))
	b.report.add("Memory per member after overload, MiB", p, memory/systems.Members)
	return err
}
