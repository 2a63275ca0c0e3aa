package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"trivet/client"
	"trivet/internal/testing/procgroup"
)

// bankStory checks the contract of docs/pool-requests.md with default settings: a request with an idempotency key takes
// effect at most once, and if its owner dies or hangs, the caller gets the true result from the successor.
type bankStory struct {
	site  bankSite
	pools []*bankPool
}

func runBank(ctx context.Context, ps *procgroup.Group, bin, script string, port int) error {
	trivet, err := filepath.Abs(filepath.Join(bin, "trivet"))
	if err != nil {
		return err
	}
	s := &bankStory{site: bankSite{trivet: trivet, port: port, processes: ps}}
	if err := s.site.startCluster(ctx); err != nil {
		return err
	}
	defer s.site.admin.Close()
	caller, err := s.begin(ctx, script)
	if err != nil {
		return err
	}
	defer caller.Close()
	for i, p := range s.pools {
		transport := caller.Pool(p.name).Transport(client.TransportOptions{Key: accountOf})
		defer transport.Close()
		p.direct = entry{"Pool.Transport", "http://bank", p.depositPath, &http.Client{Transport: transport}}
		p.balanced = entry{"HAProxy", "http://" + loopback(port+i), p.depositPath, &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 16}}}
	}
	return errors.Join(s.tell(ctx), s.verdict(ctx))
}

// begin creates the pools and their tokens, and starts HAProxy. It returns the client of the PoolTransports.
func (s *bankStory) begin(ctx context.Context, script string) (*client.Client, error) {
	kinds, err := serviceKinds(&s.site, script)
	if err != nil {
		return nil, err
	}
	var names, following []string
	for i, kind := range kinds {
		p := &bankPool{serviceKind: kind, site: &s.site, nextPort: s.site.port + 20 + 40*i}
		if _, err := s.site.admin.Pool(p.name).Create(ctx, client.PoolSettings{Partitions: bankPartitions}); err != nil {
			return nil, err
		}
		if p.token, err = s.site.token(p.name, append([]string{"--read-one-pool", p.name}, p.permissions...)...); err != nil {
			return nil, err
		}
		if err := p.replaceToken(); err != nil {
			return nil, err
		}
		s.pools, names, following = append(s.pools, p), append(names, p.name), append(following, "--read-one-pool", p.name)
	}
	config, err := client.ConfigFromEnv()
	if err != nil {
		return nil, err
	}
	config.TokenFile = ""
	if config.Token, err = s.site.token("callers", following...); err != nil {
		return nil, err
	}
	if err := s.site.startBalancer(ctx, config.Token, names...); err != nil {
		return nil, err
	}
	return client.Open(ctx, config)
}

// tell runs each step on all pools at the same time.
func (s *bankStory) tell(ctx context.Context) error {
	type action func(*bankPool, context.Context) error
	loaded := func(do action) action {
		return func(p *bankPool, ctx context.Context) error { return p.during(ctx, func() error { return do(p, ctx) }) }
	}
	scale := func(to int) action {
		return func(p *bankPool, ctx context.Context) error { return p.scale(ctx, to) }
	}
	interrupt := func(f fault, point string) action {
		return loaded(func(p *bankPool, ctx context.Context) error { return p.interrupt(ctx, f, point) })
	}
	killLeader := sync.OnceValue(func() error { return s.site.killLeader(ctx) })
	if err := s.each(func(p *bankPool) error { return p.scale(ctx, 2) }); err != nil {
		return err
	}
	s.printRow("The slowest deposit, by service", func(p *bankPool) string { return p.name })
	for _, step := range []struct {
		title string
		do    action
	}{
		{"an instance is redeployed, twice", loaded((*bankPool).redeploy)},
		{"partitions leave an instance and return", loaded((*bankPool).drainAndReturn)},
		{"the token of the memberships expires", (*bankPool).expireToken},
		{"2 → 4 instances", loaded(scale(4))},
		{"service killed before the commit", interrupt(serviceKilled, "before")},
		{"service killed after the commit", interrupt(serviceKilled, "after")},
		{"service and pool run killed before the commit", interrupt(machineLost, "before")},
		{"service and pool run killed after the commit", interrupt(machineLost, "after")},
		{"service paused before the commit", interrupt(servicePaused, "before")},
		{"service paused after the commit", interrupt(servicePaused, "after")},
		{"4 → 3 instances", loaded(scale(3))},
		{"a request blocks its instances", loaded((*bankPool).block)},
		{"leader killed, service killed after the commit", loaded(func(p *bankPool, ctx context.Context) error {
			return errors.Join(killLeader(), p.interrupt(ctx, serviceKilled, "after"))
		})},
		{"3 → 2 instances", loaded(scale(2))},
	} {
		err := s.each(func(p *bankPool) error {
			if err := step.do(p, ctx); err != nil {
				return err
			}
			return p.readBalances(ctx, step.title)
		})
		if err != nil {
			return fmt.Errorf("%s: %w", step.title, err)
		}
		s.printRow(step.title, func(p *bankPool) string { return p.ledger.takeSlowest().Round(10 * time.Millisecond).String() })
	}
	return nil
}

func (s *bankStory) printRow(title string, cell func(*bankPool) string) {
	fmt.Printf("%-48s", title)
	for _, p := range s.pools {
		fmt.Printf(" %10s", cell(p))
	}
	fmt.Println()
}

func (s *bankStory) each(f func(*bankPool) error) error {
	errs := make([]error, len(s.pools))
	var running sync.WaitGroup
	for i, p := range s.pools {
		running.Go(func() {
			if err := f(p); err != nil {
				errs[i] = fmt.Errorf("the %s service: %w", p.name, err)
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
		applied := p.ledger.confirmed()
		stored, err := readNumbers(ctx, s.site.admin, p.accounts)
		if err == nil && p.counts {
			applied, err = readNumbers(ctx, s.site.admin, depositPrefix(p.name))
		}
		if err != nil {
			return err
		}
		found := slices.Concat(violations(p.ledger.deposits, applied, stored), p.staleReads)
		fmt.Printf("%s: %d deposits, %d confirmed, %d stored, %d retries by callers, %d violations\n",
			p.name, len(p.ledger.deposits), len(p.ledger.confirmed()), sum(stored), p.ledger.retries, len(found))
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
