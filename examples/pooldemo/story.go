package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"trivet/client"
	"trivet/internal/testing/procgroup"
)

const (
	poolName   = "carts"
	partitions = 256
	// ttl is short, so that the demo has not to wait long for what hangs.
	ttl = 6 * time.Second
	few = 2
)

// story is what happens.
type story struct {
	bin                 string
	port, most, callers int

	endpoints string
	processes procgroup.Group
	started   int // instances, ever
	instances []*procgroup.Instance
	// nodes are the cluster, balancer is HAProxy, and follower what has it follow the pool.
	nodes, balancer, follower *procgroup.Process
	follow                    []string // the follower's command line
	client                    *client.Client
	history                   *history
	load                      *load
}

func (s *story) run(ctx context.Context) error {
	if s.most < 8 {
		return errors.New("-instances: it takes 8 at least")
	}
	if err := s.begin(ctx); err != nil {
		return err
	}
	defer s.client.Close()

	watching, stop := context.WithCancel(ctx)
	defer stop()
	s.history = newHistory(partitions)
	ready, followed := make(chan struct{}), make(chan error, 1)
	go func() { followed <- s.history.follow(watching, s.client, func() { close(ready) }) }()
	select {
	case <-ready:
	case err := <-followed:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := s.grow(ctx, few); err != nil {
		return err
	}
	serviceA, stopA, err := startServiceA(ctx, strings.Split(s.endpoints, ","))
	if err != nil {
		return err
	}
	defer stopA()
	s.load = startLoad([]string{fmt.Sprintf("http://127.0.0.1:%d", s.port), serviceA}, s.callers)
	err = s.tell(ctx)
	s.load.end()
	if err != nil {
		return err
	}
	sum, revision, err := s.apples(ctx)
	if err != nil {
		return err
	}
	if err := s.history.reach(ctx, revision); err != nil {
		return err
	}
	stop()
	if err := <-followed; err != nil {
		return err
	}
	return s.verdict(sum)
}

// begin starts the nodes, HAProxy, and what has it follow the pool.
func (s *story) begin(ctx context.Context) error {
	program, err := procgroup.HAProxy()
	if err != nil {
		return err
	}
	trivet := filepath.Join(s.bin, "trivet")
	var urls []string
	for i := range 3 {
		urls = append(urls, fmt.Sprintf("http://127.0.0.1:%d", s.port+1+i))
	}
	s.endpoints = strings.Join(urls, ",")
	s.nodes, err = s.processes.Start("nodes", trivet, "dev", "--restart", "--dir", filepath.Join(s.processes.Dir, "nodes"),
		"--api-port", strconv.Itoa(s.port+1), "--peer-port", strconv.Itoa(s.port+11))
	if err != nil {
		return err
	}
	if _, err := s.nodes.Said(ctx, "^Ctrl-C stops"); err != nil {
		return err
	}
	if s.client, err = client.Open(ctx, client.Config{Endpoints: urls}); err != nil {
		return err
	}
	if _, err := s.client.Pool(poolName).Create(ctx, client.PoolSettings{Partitions: partitions, TTL: ttl}); err != nil {
		return err
	}
	dir := s.processes.Dir
	s.follow = []string{"pool", "haproxy", "--pool", poolName, "--endpoints", s.endpoints, "--timeout", "30s",
		"--socket", filepath.Join(dir, "admin.sock"), "--state-file", filepath.Join(dir, "state"), "--map-dir", dir}
	config, err := s.processes.Start("haproxy.cfg", trivet, append(slices.Clone(s.follow), "--print-config",
		"--bind", fmt.Sprintf("127.0.0.1:%d", s.port), "--key", "path,field(3,/)", "--retry-broken", "--health-timeout", "500ms")...)
	if err != nil {
		return err
	}
	if <-config.Ended; !config.Cmd.ProcessState.Success() {
		return fmt.Errorf("trivet has printed no configuration for HAProxy: see %s", config.Log)
	}
	if s.follower, err = s.processes.Start("pool-haproxy", trivet, s.follow...); err != nil {
		return err
	}
	err = s.follower.Until(ctx, func() bool { // without its map HAProxy does not start
		_, err := os.Stat(filepath.Join(dir, poolName+".map"))
		return err == nil
	})
	if err != nil {
		return err
	}
	if s.balancer, err = s.processes.Start("haproxy", program, "-db", "-f", config.Log); err != nil {
		return err
	}
	version, err := s.follower.Said(ctx, `connected to HAProxy.* version=(\S+)`)
	if err == nil {
		fmt.Printf("three nodes of Trivet, HAProxy %s, the pool %q with %d partitions and a ttl of %v\n", version[1], poolName, partitions, ttl)
		fmt.Print("half of the requests go through HAProxy, and half through service A, which calls the pool directly\n\n")
	}
	return err
}

// tell is the story, from two instances to many and back.
func (s *story) tell(ctx context.Context) error {
	gone := s.most / 4
	for _, part := range []struct {
		title string
		do    func() error
	}{
		{fmt.Sprintf("%d instances", few), func() error { return procgroup.Pause(ctx, 2*time.Second) }},
		{fmt.Sprintf("%d → %d", few, s.most), func() error { return s.grow(ctx, s.most) }},
		{fmt.Sprintf("%d × SIGTERM", gone), func() error { return s.shrink(ctx, gone, syscall.SIGTERM) }},
		{fmt.Sprintf("%d × kill -9", gone), func() error { return s.shrink(ctx, gone, syscall.SIGKILL) }},
		{"HAProxy reloaded during a drain, then undrain", func() error { return s.reloadDuringDrain(ctx) }},
		{"an owner paused for 3 s, less than its ttl", func() error { return s.pauseOwner(ctx, 3*time.Second) }},
		{"one hangs for 8 s", func() error { return s.hang(ctx, 8*time.Second) }},
		{"HAProxy reloaded, its follower killed, one joins", func() error { return s.reload(ctx) }},
		{"Trivet's leader killed, one joins, one leaves", func() error { return s.killLeader(ctx) }},
		{fmt.Sprintf("%d → %d", s.most-2*gone+1, few), func() error { return s.shrink(ctx, len(s.instances)-few, syscall.SIGTERM) }},
	} {
		began := s.load.mark()
		if err := part.do(); err != nil {
			return fmt.Errorf("%s: %w", part.title, err)
		}
		if err := procgroup.Pause(ctx, time.Second/2); err != nil {
			return err
		}
		fmt.Printf("%-49s %s\n", part.title, s.load.since(began))
	}
	return nil
}

// grow starts instances until there are so many.
func (s *story) grow(ctx context.Context, to int) error {
	for len(s.instances) < to {
		in, err := s.instance(ctx)
		if err != nil {
			return err
		}
		s.instances = append(s.instances, in)
		if err := procgroup.Pause(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
	return s.history.await(ctx, to)
}

// shrink ends so many instances by the signal, the eldest first.
func (s *story) shrink(ctx context.Context, by int, signal syscall.Signal) error {
	ending := s.instances[:by]
	s.instances = s.instances[by:]
	for _, in := range ending {
		if signal == syscall.SIGKILL {
			s.history.lost(in.Address, killed)
		}
		if err := syscall.Kill(in.Service, signal); err != nil {
			return err
		}
		if err := procgroup.Pause(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
	for _, in := range ending {
		select {
		case <-in.Ended:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return s.history.await(ctx, len(s.instances))
}

// hang stops an instance for a while: longer than its ttl, so that others get what it had.
func (s *story) hang(ctx context.Context, d time.Duration) error {
	in := s.instances[0]
	s.history.lost(in.Address, hung)
	if err := in.Suspended(func() error { return procgroup.Pause(ctx, d) }); err != nil {
		return err
	}
	return s.history.await(ctx, len(s.instances))
}

// pauseOwner stops an instance for long enough to fail HAProxy's health checks. It must keep its partitions.
func (s *story) pauseOwner(ctx context.Context, d time.Duration) error {
	in := s.instances[0]
	key := "pools/" + poolName + "/instances/" + in.Address
	before, err := s.client.Get(ctx, key)
	if err != nil {
		return err
	}
	if err := in.Suspended(func() error { return procgroup.Pause(ctx, d) }); err != nil {
		return err
	}
	after, err := s.client.Get(ctx, key)
	if err == nil && after.ModRevision != before.ModRevision {
		err = fmt.Errorf("the instance changed from %s to %s", before.Value, after.Value)
	}
	return err
}

// reloadDuringDrain reloads HAProxy while a draining instance has requests in flight. The instance is
// paused so that they last.
func (s *story) reloadDuringDrain(ctx context.Context) error {
	in, pool := s.instances[0], s.client.Pool(poolName)
	err := in.Suspended(func() error {
		if err := procgroup.Pause(ctx, 200*time.Millisecond); err != nil {
			return err
		}
		if _, err := pool.Drain(ctx, in.Address, 0); err != nil {
			return err
		}
		if err := s.replaceBalancer(); err != nil {
			return err
		}
		return procgroup.Pause(ctx, 500*time.Millisecond)
	})
	if err != nil {
		return err
	}
	status, err := pool.Drain(ctx, in.Address, 30*time.Second)
	if err == nil && !status.Done() {
		err = fmt.Errorf("the drain did not finish: %+v", status)
	}
	if err != nil {
		return err
	}
	if err := pool.Undrain(ctx, in.Address); err != nil {
		return err
	}
	return s.history.await(ctx, len(s.instances))
}

// replaceBalancer reloads HAProxy.
func (s *story) replaceBalancer() (err error) {
	old := s.balancer.Cmd
	args := append(slices.Clone(old.Args[1:4]), "-x", filepath.Join(s.processes.Dir, "admin.sock"), "-sf", strconv.Itoa(old.Process.Pid))
	s.balancer, err = s.processes.Start("haproxy", old.Path, args...)
	return err
}

func (s *story) killLeader(ctx context.Context) error {
	cluster, err := s.client.Cluster(ctx)
	if err != nil {
		return err
	}
	pid, err := s.nodes.Said(ctx, "^"+cluster.Leader+` +http\S+ +pid (\d+)`)
	if err != nil {
		return err
	}
	id, err := strconv.Atoi(pid[1])
	if err != nil {
		return err
	}
	if err := syscall.Kill(id, syscall.SIGKILL); err != nil {
		return err
	}
	leaving := s.instances[0]
	s.instances = s.instances[1:]
	if err := syscall.Kill(leaving.Service, syscall.SIGTERM); err != nil {
		return err
	}
	return s.grow(ctx, len(s.instances)+1)
}

// reload has another HAProxy take over, while the follower is not there.
func (s *story) reload(ctx context.Context) error {
	s.follower.Signal(syscall.SIGKILL)
	in, err := s.instance(ctx)
	if err != nil {
		return err
	}
	s.instances = append(s.instances, in)
	if err := s.replaceBalancer(); err != nil {
		return err
	}
	if s.follower, err = s.processes.Start("pool-haproxy", filepath.Join(s.bin, "trivet"), s.follow...); err != nil {
		return err
	}
	return s.history.await(ctx, len(s.instances))
}

// apples is how many there are in all carts.
func (s *story) apples(ctx context.Context) (sum int, revision uint64, err error) {
	for item, err := range s.client.List(ctx, client.Prefix("carts/")) {
		if err != nil {
			return 0, 0, err
		}
		var cart struct{ Items map[string]int }
		if err := json.Unmarshal(item.Value, &cart); err != nil {
			return 0, 0, err
		}
		sum += cart.Items["apple"]
		revision = max(revision, item.ModRevision)
	}
	return sum, revision, nil
}

// verdict says how it went. It fails where a promise was broken.
func (s *story) verdict(apples int) error {
	h, l := s.history, s.load
	fmt.Printf("\nrequests                              %d, failed %d\n", len(l.took), len(l.failures))
	fmt.Printf("apples answered for, and in the carts %d, %d\n", l.answered, apples)
	fmt.Printf("partitions moved, the least possible  %d, %d\n", h.moves, h.least)
	fmt.Printf("longest time without an owner         %v, after kill -9 %v, after a hang %v (the ttl is %v)\n",
		h.longest[handedOver].Round(10*time.Microsecond), h.longest[killed].Round(time.Millisecond/10), h.longest[hung].Round(time.Millisecond), ttl)
	fmt.Printf("history: %d writes, each by the owning instance; never two owners; tokens only grew: %v\n", h.writes, len(h.broken) == 0)
	for _, list := range [][]string{l.failures, h.broken} {
		for _, text := range list[:min(len(list), 10)] {
			fmt.Println("  " + text)
		}
	}
	switch {
	case len(h.broken) > 0:
		return fmt.Errorf("the history breaks a promise %d times", len(h.broken))
	case len(l.failures) > 0:
		return fmt.Errorf("%d requests failed", len(l.failures))
	case apples != l.answered:
		return fmt.Errorf("%d apples were answered for, and %d are there", l.answered, apples)
	}
	return nil
}
