package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync/atomic"
	"time"

	"trivet/bench/internal/load"
	"trivet/bench/internal/systems"
)

const largeValueBytes = 64

// large measures memory and failover with many keys. Failover depends on their number, because the
// kernel frees a killed process's memory before it closes its connections.
func (b *bench) large(ctx context.Context, s scenario) error {
	return eachAlone(ctx, s, func(p *pool) error { return b.largeOne(ctx, p, s.turns) })
}

func (b *bench) largeOne(ctx context.Context, p *pool, kills int) error {
	cluster := p.cluster.(systems.RaftCluster)
	log.Printf("  %s: loading %d keys", p.name, b.largeKeys)
	if err := cluster.Load(ctx, b.largeKeys, largeValueBytes); err != nil {
		return err
	}
	time.Sleep(5 * b.turn)
	memory, err := load.MemoryMiB(cluster.PIDs())
	if err != nil {
		return err
	}
	b.report.add(fmt.Sprintf("Memory per member with %s keys, MiB", grouped(b.largeKeys)), p, memory/systems.Members)
	var gaps []float64
	for i := range kills {
		killed, gap, err := failover(ctx, cluster)
		if err == nil && i < kills-1 {
			err = cluster.Restart(ctx, killed)
		}
		if err != nil {
			return err
		}
		log.Printf("  %s: failover in %v", p.name, gap.Round(time.Millisecond))
		gaps = append(gaps, milliseconds(gap))
	}
	b.report.add(fmt.Sprintf("Failover with %s keys, ms", grouped(b.largeKeys)), p, median(gaps))
	return nil
}

// failover kills the leader under 16 writers, and returns the time until a write that began after the
// leader's exit has succeeded.
func failover(ctx context.Context, cluster systems.RaftCluster) (leader int, gap time.Duration, err error) {
	// Some clients would wait for seconds for a request that was lost with the leader.
	const attemptTimeout = 250 * time.Millisecond
	if err := load.Settle(cluster.PIDs); err != nil {
		return 0, 0, err
	}
	client, err := cluster.Open(ctx, systems.Options{AnyMember: true})
	if err != nil {
		return 0, 0, err
	}
	defer client.Close()
	var exited atomic.Bool
	recovered := make(chan time.Time, 1)
	writers := load.Closed{Callers: 16, Pause: time.Millisecond, Do: func(ctx context.Context, caller int) error {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		defer cancel()
		if counts := exited.Load(); put(attempt, client, caller) == nil && counts {
			select {
			case recovered <- time.Now():
			default:
			}
		}
		return ctx.Err()
	}}
	err = writers.Run(ctx, new(load.Sample), func() (err error) {
		time.Sleep(500 * time.Millisecond)
		if leader, err = cluster.Leader(ctx); err != nil {
			return err
		}
		killed := time.Now()
		if err := cluster.Kill(leader); err != nil {
			return err
		}
		exited.Store(true)
		select {
		case at := <-recovered:
			gap = at.Sub(killed)
			return nil
		case <-time.After(30 * time.Second):
			return errors.New("no write succeeded within 30 seconds of killing the leader")
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	return leader, gap, err
}
