package main

import (
	"context"
	"errors"
	"log"
	"time"

	"trivet/bench/internal/load"
)

const requestTimeout = time.Second

// sweep offers rising rates. The contestants take turns at each, so that noise affects them alike.
func (b *bench) sweep(ctx context.Context, s scenario) error {
	return withPools(ctx, s, func(pools []*pool) error {
		result := sweep{Name: s.name, Title: s.title, Reference: s.reference}
		for _, p := range pools {
			result.Curves = append(result.Curves, curve{System: p.name, Title: p.title, color: p.color})
			if s.env.RoundTrip > 0 { // clients need time to find their nearest member
				if _, err := p.offer(ctx, s.reference, 2*b.turn, s.reference); err != nil {
					return p.wrap(err)
				}
			}
		}
		for _, rate := range s.rates {
			tallies, count := make([]tally, len(pools)), s.turns
			if rate == s.reference {
				count *= 3
			}
			for range count {
				for i, p := range pools {
					if result.Curves[i].saturated() && rate != s.reference {
						continue
					}
					if err := b.takeTurn(ctx, p, rate, &tallies[i]); err != nil {
						return p.wrap(err)
					}
				}
			}
			for i := range tallies {
				if c := &result.Curves[i]; tallies[i].Elapsed > 0 {
					m := tallies[i].point(rate)
					c.Points = append(c.Points, m)
					log.Printf("  %-9s %6d/s: p50 %6.2f ms, p99 %7.2f ms, %.1f%% failed", c.System, rate, m.P50, m.P99, 100*m.Failed)
				}
			}
		}
		b.report.Sweeps = append(b.report.Sweeps, result)
		return nil
	})
}

// takeTurn warms up and measures one rate.
func (b *bench) takeTurn(ctx context.Context, p *pool, rate int, t *tally) error {
	// A backlog of four times the latency limit is proof enough of saturation.
	backlog := max(200, rate*4*latencyLimitMS/1000)
	if _, err := p.offer(ctx, rate, b.turn/5, backlog); err != nil {
		return err
	}
	before, err := p.usage(ctx)
	if err != nil {
		return err
	}
	profiled := b.profiler.start(ctx, p, b.turn)
	r, err1 := p.offer(ctx, rate, b.turn, backlog)
	after, err2 := p.usage(ctx)
	if err := errors.Join(err1, err2, profiled()); err != nil {
		return err
	}
	if r.Err != nil {
		log.Printf("  %s: %d requests failed; the first: %v", p.name, r.Failures.Count, r.Err)
	}
	t.add(r, before, after)
	return nil
}

func (p *pool) offer(ctx context.Context, rate int, d time.Duration, maxInFlight int) (*load.Result, error) {
	timer, err := load.NewTimer()
	if err != nil {
		return nil, err
	}
	defer timer.Close()
	return load.Open{Rate: rate, Duration: d, Timeout: requestTimeout, MaxInFlight: maxInFlight, Next: p.next, Sleep: timer.Sleep}.Run(ctx)
}
