package availability

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"trivet/client"
	"trivet/jepsen-lite/cluster"
	"trivet/jepsen-lite/nemesis"
	"trivet/jepsen-lite/sdk"
	"trivet/jepsen-lite/service"
)

const (
	requestsPerSecond = 100 // on each path
	warmUp            = 3 * time.Second
	dataMiB           = 24
)

// trial is one run of a scenario.
type trial struct {
	Config
	scenario
	dir     string
	cluster *cluster.Cluster
	env     *nemesis.Environment
	config  client.Config
	admin   *client.Client
	urls    map[string]string // by member
	// leader and follower have those roles when the fault begins.
	leader, follower string
	// throttled means that the members and HAProxy have fixed shares of the CPU.
	throttled bool
	// cpuPercent is the highest use of the machine that settle has seen.
	cpuPercent int

	mu       sync.Mutex
	cleanups []func() error
}

// outcome is what a trial measured.
type outcome struct {
	cells     []cell // by path
	watch     watchOutcome
	elections uint64
	// writeGap is the longest time in which no path had a write acknowledged.
	writeGap time.Duration
}

type cell struct {
	path
	// onset covers the fault until its grace period ends, steady the rest, and late the second half of that.
	onset, steady, late service.Result
	// lost names the holdings that did not survive.
	lost error
}

func (t *trial) atEnd(cleanup func() error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cleanups = append(t.cleanups, cleanup)
}

// run makes a measurement, and cleans up.
func (t *trial) run(ctx context.Context, m measurement) (_ row, err error) {
	ctx, cancel := context.WithTimeout(ctx, t.Duration+2*time.Minute)
	defer func() {
		cancel()
		for _, cleanup := range slices.Backward(t.cleanups) {
			err = errors.Join(err, cleanup())
		}
	}()
	return m.measure(ctx, t)
}

// observe loads the paths of a pass while the scenario's faults are in place. If it fails after the measurement,
// it still returns the outcome, which is then likely to be the worst.
func (t *trial) observe(ctx context.Context, pass pass) (o outcome, err error) {
	if err := t.start(ctx); err != nil {
		return o, err
	}

	paths := pass.paths
	histories, holdings := make([]service.History, len(paths)), make([]checker, len(paths))
	var loads sync.WaitGroup
	defer loads.Wait()
	loading, stop := context.WithCancel(ctx)
	defer stop()
	for i, p := range paths {
		store, err := p.open(t, ctx)
		if err == nil {
			err = service.Prepare(ctx, store)
		}
		if err == nil {
			holdings[i], err = t.hold(ctx, store, fmt.Sprint("path", i))
		}
		if err != nil {
			return o, fmt.Errorf("%s: %w", p.name, err)
		}
		loads.Go(func() {
			histories[i] = service.Load(loading, store, requestsPerSecond, t.Seed<<8+uint64(i))
		})
	}
	var watches *httpWatches
	if pass.haproxy {
		if watches, err = t.watchOverHTTP(ctx); err != nil {
			return o, err
		}
	}
	if err := t.settle(ctx, warmUp); err != nil {
		return o, err
	}

	before, err := t.admin.Cluster(ctx)
	if err != nil {
		return o, err
	}
	if t.inSnapshot {
		if err := t.beginSnapshot(ctx); err != nil {
			return o, err
		}
	}
	began := time.Now()
	if err := t.inject(ctx, before.Leader); err != nil {
		return o, err
	}
	from := time.Now().Add(service.Grace)
	to := from.Add(t.Duration)
	if err := sleep(ctx, time.Until(to)); err != nil {
		return o, err
	}
	stop()
	loads.Wait()

	o.writeGap = slices.Concat(histories...).LongestWriteGap(began, to)
	failures := fmt.Appendf(nil, "The fault began at %s, with leader %s and follower %s.\n", began.Format(time.RFC3339Nano), t.leader, t.follower)
	for i, h := range histories {
		failures = fmt.Appendf(failures, "\n%s:\n%s", paths[i].name, h.Failures(began))
		c := cell{path: paths[i], onset: h.Between(began, from), steady: h.Between(from, to), late: h.Between(to.Add(-t.Duration/2), to)}
		if holdings[i] != nil {
			checking, cancel := context.WithTimeout(ctx, service.Grace)
			c.lost = holdings[i].Check(checking)
			cancel()
		}
		o.cells = append(o.cells, c)
	}
	if watches != nil {
		o.watch = watches.finish(ctx)
	}
	if err := errors.Join(os.WriteFile(filepath.Join(t.dir, "failures.log"), failures, 0o600), t.crashes()); err != nil {
		return o, err
	}
	term, err := t.termAtHealthyMember(ctx)
	if err != nil {
		return o, err
	}
	o.elections = term - before.Term
	return o, nil
}

// crashes returns an error if a member has panicked. The others may hide that from the clients.
func (t *trial) crashes() error {
	for _, path := range t.cluster.Logs() {
		log, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if line := crash.Find(log); line != nil {
			return fmt.Errorf("%s: %s", filepath.Base(path), line)
		}
	}
	return nil
}

var crash = regexp.MustCompile(`(?m)^(panic|fatal error): .*`)

// checker reports which holdings were lost.
type checker interface{ Check(context.Context) error }

// hold acquires the holdings of a path, or returns nil if it has none.
func (t *trial) hold(ctx context.Context, store service.Store, name string) (checker, error) {
	switch s := store.(type) {
	case service.GoClient:
		return service.HoldThrough(ctx, s.Client, name, t.outage)
	case *sdk.Driver:
		return s.Hold(ctx, name, service.HoldTTL+t.outage)
	}
	return nil, nil
}

// start starts the cluster and stores its data.
func (t *trial) start(ctx context.Context) (err error) {
	args := []string{"--log-store", "wal"}
	if t.inSnapshot {
		args = append(args, "--snapshot-bytes", "4MiB")
	}
	t.cluster, err = cluster.Open(ctx, cluster.Config{
		Binary: t.Binary, Dir: t.dir, Nodes: cmp.Or(t.voters, 3), Root: true, TLS: t.tls,
		Args: args, EtcdPort: etcdPort,
	})
	if err != nil {
		return err
	}
	t.atEnd(func() error { t.cluster.Close(); return t.cluster.RemoveData() })
	err = t.connect(ctx)
	if t.inSnapshot && err == nil {
		err = t.leaveBehind(ctx)
	}
	value := make([]byte, 256<<10)
	for i := 0; i < dataMiB<<20/len(value) && err == nil; i++ {
		rand.Read(value)
		_, err = t.admin.Put(ctx, fmt.Sprint("data/", i), value)
	}
	return err
}

// connect sets up the clients of a running cluster.
func (t *trial) connect(ctx context.Context) (err error) {
	t.env, t.urls = t.cluster.Environment(), map[string]string{}
	for _, n := range t.env.Nodes {
		t.config.Endpoints, t.urls[n.ID] = append(t.config.Endpoints, n.URL), n.URL
	}
	if t.tls {
		if t.config.TLS, t.config.Token, err = t.cluster.Credentials(); err != nil {
			return err
		}
	}
	admin, err := t.open(ctx, t.config)
	t.admin = admin.Client
	return err
}

// chooseFollower returns the follower that the scenario's fault hits.
func (t *trial) chooseFollower(leader string) string {
	var followers []string
	for _, n := range t.env.Nodes {
		if n.ID != leader {
			followers = append(followers, n.ID)
		}
	}
	return cmp.Or(t.follower, followers[t.Seed%uint64(len(followers))])
}

func (t *trial) inject(ctx context.Context, leader string) error {
	if t.urls[leader] == "" {
		return errors.New("there is no leader even before the fault")
	}
	t.leader, t.follower = leader, t.chooseFollower(leader)
	var group errgroup.Group
	begin := func(f fault, id string) {
		if f != nil {
			group.Go(func() error { return f(ctx, t, id) })
		}
	}
	begin(t.scenario.leader, t.leader)
	begin(t.scenario.follower, t.follower)
	for id := range t.urls {
		begin(t.all, id)
	}
	return group.Wait()
}

func (t *trial) termAtHealthyMember(ctx context.Context) (uint64, error) {
	config := t.config
	config.DisableDiscovery = true
	config.Endpoints = slices.DeleteFunc(slices.Clone(config.Endpoints), func(url string) bool {
		return url == t.urls[t.leader] || url == t.urls[t.follower]
	})
	c, err := t.open(ctx, config)
	if err != nil {
		return 0, err
	}
	status, err := c.Client.Cluster(ctx)
	return status.Term, err
}
