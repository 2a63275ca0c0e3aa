package main

import (
	"context"
	"errors"
	"log"
	"math"
	"time"

	"trivet/bench/internal/load"
	"trivet/bench/internal/systems"
	"trivet/jepsen-lite/cgroup"
)

// overloadCPUPercent is each member's CPU limit. Without one, the generator saturates first.
const overloadCPUPercent = 10

// overload finds each contestant's peak throughput, offers twice as much, and then a quarter. The generator
// drops nothing: only the client, the servers and the timeout limit the backlog.
func (b *bench) overload(ctx context.Context, s scenario) error {
	return eachAlone(ctx, s, func(p *pool) error { return b.overloadOne(ctx, p) })
}

func (b *bench) overloadOne(ctx context.Context, p *pool) error {
	log.Printf("  %s", p.name)
	for _, pid := range p.cluster.PIDs() {
		lift, err := cgroup.LimitCPU(pid, overloadCPUPercent)
		if err != nil {
			log.Printf("  skipped, because limiting the members' CPU needs root and cgroups: %v", err)
			return nil
		}
		defer lift()
	}
	var saturated load.Sample
	loop := p.closedLoop(256)
	if err := errors.Join(loop.Run(ctx, new(load.Sample), load.For(2*b.turn)), loop.Run(ctx, &saturated, load.For(4*b.turn))); err != nil {
		return err
	}
	peak := max(100, int(saturated.Rate()))
	b.report.add("Peak puts per second", p, saturated.Rate())
	for _, phase := range []struct {
		title             string
		rate, maxInFlight int
		turns             time.Duration
	}{
		{"at twice the peak, with at most 256 in flight", 2 * peak, 256, 4},
		{"at twice the peak", 2 * peak, math.MaxInt, 10},
		{"at a quarter of the peak, right afterwards", peak / 4, math.MaxInt, 4},
		{"at a quarter of the peak, four turns later", peak / 4, math.MaxInt, 4},
	} {
		r, err := p.offer(ctx, phase.rate, phase.turns*b.turn, phase.maxInFlight)
		if err != nil {
			return err
		}
		b.report.add("Successes/s "+phase.title, p, r.Rate())
	}
	memory, err := load.MemoryMiB(p.cluster.PIDs())
	b.report.add("Memory per member after overload, MiB", p, memory/systems.Members)
	return err
}
