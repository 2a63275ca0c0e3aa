package main

import (
	"context"

	"trivet/bench/internal/load"
)

// closedLoop measures the throughput of 64 callers that share one client.
func (b *bench) closedLoop(ctx context.Context, s scenario) error {
	return withPools(ctx, s, func(pools []*pool) error {
		samples := make([]load.Sample, len(pools))
		for range s.turns {
			for i, p := range pools {
				loop := p.closedLoop(64)
				err := loop.Run(ctx, new(load.Sample), load.For(b.turn/5))
				if err == nil {
					err = loop.Run(ctx, &samples[i], load.For(b.turn))
				}
				if err != nil {
					return p.wrap(err)
				}
			}
		}
		for i, p := range pools {
			b.report.add("Closed loop, 90/10, 64 callers on one client, requests/s", p, samples[i].Rate())
		}
		return nil
	})
}

func (p *pool) closedLoop(callers int) load.Closed {
	return load.Closed{Callers: callers, Do: func(ctx context.Context, _ int) error { return p.next().Do(ctx) }}
}
