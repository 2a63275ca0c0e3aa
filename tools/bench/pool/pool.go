package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sync/errgroup"

	"trivet/bench/internal/load"
	"trivet/bench/internal/systems"
)

// A pool is a contestant's cluster and its clients.
type pool struct {
	contestant
	cluster systems.Cluster
	// next returns a request of a random client. It is safe for concurrent use.
	next func() load.Request
	// check, if set, verifies the data after the load.
	check    func(context.Context) error
	cleanups []func()
}

func (p *pool) onClose(f func()) { p.cleanups = append(p.cleanups, f) }

func (p *pool) close() {
	for _, f := range slices.Backward(p.cleanups) {
		f()
	}
}

// start starts the cluster and prepares the workload. The pool must be closed even if it fails.
func (p *pool) start(ctx context.Context, s scenario) (err error) {
	env := s.env
	if env.Dir, err = os.MkdirTemp("", "trivet-bench"); err != nil {
		return err
	}
	p.onClose(func() { os.RemoveAll(env.Dir) })
	if p.cluster, err = p.system.Start(ctx, env); err != nil {
		return err
	}
	p.onClose(p.cluster.Close)
	if s.workload == nil {
		return nil
	}
	// Small pools suit PostgreSQL, where each connection is a process.
	p.options.Connections = max(4, 64/s.clients)
	return s.workload(ctx, p, s.clients)
}

// withPools starts all contestants of a scenario, calls f, and stops them.
func withPools(ctx context.Context, s scenario, f func([]*pool) error) error {
	var (
		pools    []*pool
		starting errgroup.Group
	)
	for _, c := range s.contestants {
		p := &pool{contestant: c}
		defer p.close()
		pools = append(pools, p)
		starting.Go(func() error { return p.wrap(p.start(ctx, s)) })
	}
	if err := starting.Wait(); err != nil {
		return err
	}
	syscall.Sync() // writing back the new files would delay the first turns
	if err := f(pools); err != nil {
		return err
	}
	for _, p := range pools {
		if p.check != nil {
			if err := p.check(ctx); err != nil {
				return p.wrap(err)
			}
		}
	}
	return nil
}

// eachAlone runs one contestant at a time, for loads whose background work would outlast a turn.
func eachAlone(ctx context.Context, s scenario, f func(*pool) error) error {
	for _, c := range s.contestants {
		s.contestants = []contestant{c}
		if err := withPools(ctx, s, func(pools []*pool) error { return pools[0].wrap(f(pools[0])) }); err != nil {
			return err
		}
	}
	return nil
}

func (p *pool) wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", p.name, err)
}

// usage holds cumulative counters.
type usage struct {
	serverSeconds, clientSeconds float64
	peerMessages                 map[string]int
}

func (p *pool) usage(ctx context.Context) (usage, error) {
	messages, err1 := load.Segments(ctx, p.cluster.PeerPorts())
	server, err2 := load.CPUSeconds(p.cluster.PIDs)
	client, err3 := load.OwnCPUSeconds()
	return usage{server, client, messages}, errors.Join(err1, err2, err3)
}
