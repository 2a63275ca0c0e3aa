package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"sync"
	"time"

	"trivet/client"
)

// bankStory checks the contract of docs/pools.md with default settings: a request with an idempotency key takes
// effect at most once, and if its owner dies or hangs, the caller gets the true result from the successor.
type bankStory struct {
	site  bankSite
	pools []*bankPool
}

func runBank(ctx context.Context, ps *processes, bin string, port int) error {
	trivet, err := filepath.Abs(filepath.Join(bin, "trivet"))
	if err != nil {
		return err
	}
	s := &bankStory{site: bankSite{trivet: trivet, port: port, processes: ps}}
	if err := s.site.startCluster(ctx); err != nil {
		return err
	}
	defer s.site.admin.Close()
	caller, err := s.begin(ctx)
	if err != nil {
		return err
	}
	defer caller.Close()
	for i, p := range s.pools {
		transport := caller.Pool(p.service).Transport(client.TransportOptions{Key: accountOf})
		defer transport.Close()
		p.direct = entry{"Pool.Transport", "http://bank", &http.Client{Transport: transport}}
		p.balanced = entry{"HAProxy", "http://" + loopback(port+i), &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 16}}}
	}
	return errors.Join(s.tell(ctx), s.verdict(ctx))
}

// begin creates the pools and their tokens, and starts HAProxy. It returns the client of the PoolTransports.
func (s *bankStory) begin(ctx context.Context) (*client.Client, error) {
	services := []string{goService, forwardingService}
	config, err := client.ConfigFromEnv()
	if err != nil {
		return nil, err
	}
	config.TokenFile = ""
	if config.Token, err = s.site.token("callers", "--read-one-pool", goService, "--read-one-pool", forwardingService); err != nil {
		return nil, err
	}
	for i, service := range services {
		p := &bankPool{site: &s.site, service: service, nextPort: s.site.port + 20 + 40*i}
		if _, err := s.site.admin.Pool(service).Create(ctx, client.PoolSettings{Partitions: bankPartitions}); err != nil {
			return nil, err
		}
		if p.token, err = s.site.token(service, "--one-pool", service, "--write", "bank/"); err != nil {
			return nil, err
		}
		s.pools = append(s.pools, p)
	}
	if err := s.site.startBalancer(ctx, config.Token, services...); err != nil {
		return nil, err
	}
	return client.Open(ctx, config)
}

// tell runs each step on both pools at the same time.
func (s *bankStory) tell(ctx context.Context) error {
	scale := func(to int) func(*bankPool) error {
		return func(p *bankPool) error { return p.scale(ctx, to) }
	}
	interrupt := func(f fault, point string) func(*bankPool) error {
		return func(p *bankPool) error { return p.interrupt(ctx, f, point) }
	}
	killLeader := sync.OnceValue(func() error { return s.site.killLeader(ctx) })
	if err := s.each(scale(2)); err != nil {
		return err
	}
	fmt.Printf("%-48s %10s %10s\n", "The slowest deposit, by service", goService, forwardingService)
	for _, step := range []struct {
		title string
		do    func(*bankPool) error
	}{
		{"2 → 4 instances", scale(4)},
		{"service killed before the commit", interrupt(serviceKilled, "before")},
		{"service killed after the commit", interrupt(serviceKilled, "after")},
		{"service and pool run killed before the commit", interrupt(machineLost, "before")},
		{"service and pool run killed after the commit", interrupt(machineLost, "after")},
		{"service paused before the commit", interrupt(servicePaused, "before")},
		{"service paused after the commit", interrupt(servicePaused, "after")},
		{"leader killed, service killed after the commit", func(p *bankPool) error {
			return errors.Join(killLeader(), p.interrupt(ctx, serviceKilled, "after"))
		}},
		{"4 → 2 instances", scale(2)},
	} {
		err := s.each(func(p *bankPool) error { return p.during(ctx, func() error { return step.do(p) }) })
		if err != nil {
			return fmt.Errorf("%s: %w", step.title, err)
		}
		slowest := func(i int) time.Duration { return s.pools[i].ledger.takeSlowest().Round(10 * time.Millisecond) }
		fmt.Printf("%-48s %10v %10v\n", step.title, slowest(0), slowest(1))
	}
	return nil
}

func (s *bankStory) each(f func(*bankPool) error) error {
	errs := make([]error, len(s.pools))
	var running sync.WaitGroup
	for i, p := range s.pools {
		running.Go(func() {
			if err := f(p); err != nil {
				errs[i] = fmt.Errorf("the %s service: %w", p.service, err)
			}
		})
	}
	running.Wait()
	return errors.Join(errs...)
}

// verdict compares what the callers were told with what the cluster has applied.
func (s *bankStory) verdict(ctx context.Context) error {
	total := 0
	for _, p := range s.pools {
		applied, err := timesApplied(ctx, s.site.admin, p.service)
		if err != nil {
			return err
		}
		found := violations(p.ledger.deposits, applied)
		fmt.Printf("%s: %d deposits, %d applied, %d retries by callers, %d violations\n",
			p.service, len(p.ledger.deposits), len(applied), p.ledger.retries, len(found))
		for _, text := range found[:min(len(found), 10)] {
			fmt.Println("  " + text)
		}
		total += len(found)
	}
	if total > 0 {
		return fmt.Errorf("the contract was violated %d times", total)
	}
	return nil
}
