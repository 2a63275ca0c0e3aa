// Package etcdtests lets etcd's own common tests run on any cluster. They are written
// against an interface, TestRunner, of which etcd has one with servers inside the test and
// one with processes; this is another one, whose clusters come from the package given.
//
// It is a module of its own because etcd's tests need much that nothing else here does.
package etcdtests

import (
	"context"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/framework/config"
	"go.etcd.io/etcd/tests/v3/framework/interfaces"

	"trivet/etcdsuites/given"
)

// Runner implements interfaces.TestRunner.
type Runner struct {
	// NewClient returns a client of some endpoints, which is closed at the end of the test:
	// the tests run through etcd's Go client, and through etcdctl.
	NewClient func(tb testing.TB, endpoints []string, opts ...config.ClientOption) (interfaces.Client, error)
}

func (Runner) TestMain(m *testing.M) { os.Exit(m.Run()) }

func (Runner) BeforeTest(testing.TB) {}

// NewCluster starts a cluster. TLS is left out: it is between the client and the port, and
// each system is told of certificates in another way.
func (r Runner) NewCluster(ctx context.Context, tb testing.TB, opts ...config.ClusterOption) interfaces.Cluster {
	cfg := config.NewClusterConfig(opts...)
	c, err := given.Start(fmt.Sprintf("-members=%d", cfg.ClusterSize), fmt.Sprintf("-quota=%d", cfg.QuotaBackendBytes), "-auth-token="+cfg.AuthToken)
	if err != nil {
		tb.Fatal(err)
	}
	// Tests that stop early do not close it.
	tb.Cleanup(c.Close)
	return &cluster{Cluster: c, tb: tb, newClient: r.NewClient}
}

type cluster struct {
	*given.Cluster
	tb        testing.TB
	newClient func(testing.TB, []string, ...config.ClientOption) (interfaces.Client, error)
	mu        sync.Mutex
	stopped   map[int]bool // guarded by mu
}

func (c *cluster) Endpoints() []string { return c.Cluster.Endpoints }

func (c *cluster) Close() error {
	c.Cluster.Close()
	return nil
}

func (c *cluster) Client(opts ...config.ClientOption) (interfaces.Client, error) {
	return c.newClient(c.tb, c.Endpoints(), opts...)
}

func (c *cluster) Members() (all []interfaces.Member) {
	for i := range c.Endpoints() {
		all = append(all, member{c, i})
	}
	return all
}

// WaitLeader returns the member that leads, once all that run agree.
func (c *cluster) WaitLeader(tb testing.TB) int {
	for until := time.Now().Add(30 * time.Second); time.Now().Before(until); time.Sleep(20 * time.Millisecond) {
		leaders := make(map[uint64]bool)
		found := -1
		for i, endpoint := range c.Endpoints() {
			if c.isStopped(i) {
				continue
			}
			s, err := status(endpoint)
			if err != nil {
				leaders[0] = true
				continue
			}
			if leaders[s.Leader] = true; s.Leader == s.Header.MemberId {
				found = i
			}
		}
		if len(leaders) == 1 && found >= 0 {
			return found
		}
	}
	tb.Fatal("no member leads")
	return -1
}

func status(endpoint string) (*clientv3.StatusResponse, error) {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}})
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	return client.Status(ctx, endpoint)
}

func (c *cluster) isStopped(i int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stopped[i]
}

func (c *cluster) setStopped(i int, stopped bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped == nil {
		c.stopped = make(map[int]bool)
	}
	c.stopped[i] = stopped
}

type member struct {
	cluster *cluster
	i       int
}

func (m member) Client() interfaces.Client {
	c, err := m.cluster.newClient(m.cluster.tb, m.cluster.Endpoints()[m.i:m.i+1])
	if err != nil {
		m.cluster.tb.Fatal(err)
	}
	return c
}

func (m member) Start(context.Context) error {
	m.cluster.setStopped(m.i, false)
	return m.cluster.Restart(m.i)
}

func (m member) Stop() {
	m.cluster.setStopped(m.i, true)
	if err := m.cluster.Kill(m.i); err != nil {
		m.cluster.tb.Error(err)
	}
}
