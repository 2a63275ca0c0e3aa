package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"trivet/bench/internal/load"
	"trivet/bench/internal/systems"
)

// A comparison has two clusters take turns, so that noise affects them alike.
type comparison struct {
	binary string
	turns  int
	turn   time.Duration
}

// costs are those of one turn: elapsed time, server CPU and client CPU per request, p50 and p99.
type costs [5]float64

// run returns each cost without the optimization relative to with it, and then the same for memory.
func (c comparison) run(ctx context.Context, o optimization, w workload) (gains []string, _ error) {
	var on, off side
	defer on.close()
	defer off.close()
	o.members.Binary, o.members.Flags = cmp.Or(o.members.Binary, c.binary), slices.Concat(o.members.Flags, w.flags)
	if err := on.start(ctx, systems.Trivet{Binary: c.binary, Flags: w.flags}, systems.Options{}, w); err != nil {
		return nil, err
	}
	if err := off.start(ctx, o.members, o.clients, w); err != nil {
		return nil, err
	}
	syscall.Sync()
	order := []*side{&on, &off}
	for range 1 + c.turns { // the first is a warm-up
		for _, s := range order {
			if err := s.takeTurn(ctx, w, c.turn*max(1, w.stretch)); err != nil {
				return nil, err
			}
		}
		slices.Reverse(order)
	}
	for cost := range len(costs{}) {
		var ratios []float64
		for turn := 1; turn <= c.turns; turn++ {
			ratios = append(ratios, off.turns[turn][cost]/on.turns[turn][cost])
		}
		slices.Sort(ratios)
		n := len(ratios) - 1
		gains = append(gains, fmt.Sprintf("%.2f (%.2f, %.2f)", ratios[n/2], ratios[n/4], ratios[n-n/4]))
	}
	time.Sleep(w.rest * c.turn)
	with, err1 := load.MemoryMiB(on.cluster.PIDs())
	without, err2 := load.MemoryMiB(off.cluster.PIDs())
	return append(gains, fmt.Sprintf("%.2f", without/with)), errors.Join(err1, err2)
}

// A side is one of the two clusters, with its clients.
type side struct {
	cluster  systems.Cluster
	next     func() load.Request
	turns    []costs
	cleanups []func()
}

func (s *side) start(ctx context.Context, members systems.Trivet, clients systems.Options, w workload) error {
	dir, err := os.MkdirTemp("", "trivet-bench")
	if err != nil {
		return err
	}
	s.cleanups = append(s.cleanups, func() { os.RemoveAll(dir) })
	if s.cluster, err = members.Start(ctx, systems.Env{Dir: dir, Secure: w.secure}); err != nil {
		return err
	}
	s.cleanups = append(s.cleanups, s.cluster.Close)
	for range 1 + w.reloads {
		if err := s.cluster.Load(ctx, w.keys, cmp.Or(w.firstBytes, w.valueBytes)); err != nil {
			return err
		}
	}
	s.next, err = w.requests(ctx, s, clients)
	return err
}

func (s *side) close() {
	for _, f := range slices.Backward(s.cleanups) {
		f()
	}
}

func (s *side) takeTurn(ctx context.Context, w workload, d time.Duration) error {
	// GOMAXPROCS and the clients' batches adapt to the load first.
	if _, err := w.offer(ctx, s.next, d/3); err != nil {
		return err
	}
	server, client, err1 := s.cpuSeconds()
	sample, err2 := w.offer(ctx, s.next, d)
	serverAfter, clientAfter, err3 := s.cpuSeconds()
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	n := float64(sample.Latency.Count)
	s.turns = append(s.turns, costs{
		1 / sample.Rate(), (serverAfter - server) / n, (clientAfter - client) / n,
		sample.Latency.Quantile(0.5).Seconds(), sample.Latency.Quantile(0.99).Seconds(),
	})
	return nil
}

func (s *side) cpuSeconds() (servers, clients float64, _ error) {
	servers, err1 := load.CPUSeconds(s.cluster.PIDs)
	clients, err2 := load.OwnCPUSeconds()
	return servers, clients, errors.Join(err1, err2)
}
