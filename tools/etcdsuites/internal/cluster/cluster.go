package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	harness "trivet/jepsen-lite/cluster"
)

// Config says what to run.
type Config struct {
	// System is "etcd" or "trivet".
	System string
	// Members is how many there are; 0 means 1.
	Members int
	// Dir is for data and logs. The caller removes it.
	Dir string
	// Trivet is the path of the binary of cmd/trivet.
	Trivet string
	// ProgressInterval is how often a quiet watch that asked for it gets a progress
	// notification; 0 means the system's default. Only etcd can be told.
	ProgressInterval time.Duration
	// QuotaBytes is the most data that the members take; 0 means the system's default.
	QuotaBytes int64
	// AuthToken is etcd's setting of that name. Trivet has none.
	AuthToken string
	// Secured requires TLS and a client certificate. Trivet also runs with --certs, and binds
	// the certificate to admin permission.
	Secured bool
	// Partitionable routes peer traffic through proxies, which Isolate needs.
	Partitionable bool
}

// Cluster is a running one. Its methods may be called by several goroutines.
type Cluster struct {
	// Credentials are those of a client. They are zero unless the cluster is secured.
	Credentials Credentials

	cfg     Config
	network *network // nil unless the cluster is partitionable
	harness *harness.Cluster
	members []*harness.Member
}

// endpoint returns the HOST:PORT of a member's etcd API.
func endpoint(m *harness.Member) string { return m.Spare(0) }

// Start starts a cluster and returns when every member answers a linearizable read.
func Start(ctx context.Context, cfg Config) (_ *Cluster, err error) {
	if cfg.System != "etcd" && cfg.System != "trivet" {
		return nil, fmt.Errorf("no system is called %q", cfg.System)
	}
	h, err := harness.New(harness.Config{Binary: cfg.Trivet, Dir: cfg.Dir, Nodes: max(cfg.Members, 1), TLS: cfg.Secured && cfg.System == "trivet"})
	if err != nil {
		return nil, err
	}
	c := &Cluster{cfg: cfg, harness: h, members: h.Members()}
	defer func() {
		if err != nil {
			c.Close()
		}
	}()
	if cfg.Partitionable {
		for _, m := range c.members {
			m.Advertised = m.Spare(1)
		}
		if c.network, err = newNetwork(c.members, c.dialer); err != nil {
			return nil, err
		}
	}
	if cfg.Secured {
		if err := c.createCertificates(); err != nil {
			return nil, err
		}
	}
	for _, m := range c.members {
		if cfg.System == "trivet" {
			c.configureTrivet(m)
		} else if err := c.configureEtcd(m); err != nil {
			return nil, err
		}
		if err := m.Spawn(); err != nil {
			return nil, err
		}
	}
	if cfg.Secured && cfg.System == "trivet" {
		if err := c.bindCertificate(ctx); err != nil {
			return nil, err
		}
	}
	for i := range c.members {
		if err := c.Await(ctx, i); err != nil {
			return nil, err
		}
	}
	return c, nil
}

func (c *Cluster) configureTrivet(m *harness.Member) {
	m.Bootstrap, m.Args = harness.InitialCluster(c.members...), []string{"--etcd", endpoint(m), "--log-level", "warn"}
	if c.cfg.QuotaBytes != 0 {
		m.Args = append(m.Args, "--quota", strconv.FormatInt(c.cfg.QuotaBytes, 10))
	}
	if c.cfg.Secured {
		m.Args = append(m.Args, "--client-ca", c.clientCA())
	}
}

// LogOnFailure prints the members' logs if the test fails.
func (c *Cluster) LogOnFailure(t testing.TB) { c.harness.LogOnFailure(t) }

// Endpoints are the addresses of etcd's API, HOST:PORT, one a member.
func (c *Cluster) Endpoints() []string {
	var endpoints []string
	for _, m := range c.members {
		endpoints = append(endpoints, endpoint(m))
	}
	return endpoints
}

// Kill ends member i at once and returns when it is gone.
func (c *Cluster) Kill(i int) { c.members[i].Kill() }

// Stop shuts member i down gracefully.
func (c *Cluster) Stop(ctx context.Context, i int) error {
	ctx, cancel := context.WithTimeout(ctx, startTime)
	defer cancel()
	return c.members[i].Stop(ctx)
}

// Restart starts a member that was killed or stopped, and returns when it answers.
func (c *Cluster) Restart(ctx context.Context, i int) error {
	if c.members[i].Running() {
		return fmt.Errorf("member %s is running", c.members[i].ID)
	}
	if err := c.members[i].Spawn(); err != nil {
		return err
	}
	return c.Await(ctx, i)
}

// Ended describes the members that have exited unexpectedly, with the ends of their logs.
func (c *Cluster) Ended() string { return strings.Join(c.harness.Deaths(), "\n") }

// Close kills all members.
func (c *Cluster) Close() {
	c.harness.Close()
	if c.network != nil {
		c.network.close()
	}
}

// startTime is how long a member may take until it answers.
const startTime = 2 * time.Minute

// Await returns when member i answers a linearizable read, or with an error that has
// the end of its log.
func (c *Cluster) Await(ctx context.Context, i int) error {
	ctx, cancel := context.WithTimeout(ctx, startTime)
	defer cancel()
	client, err := c.client(i)
	if err != nil {
		return err
	}
	defer client.Close()
	return c.members[i].Process().Await(ctx, func() error {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		// Not by the client's own method, which hides the code of an error.
		_, err := pb.NewKVClient(client.ActiveConnection()).Range(attempt, &pb.RangeRequest{Key: []byte{0}})
		cancel()
		// Any answer will do: with etcd's authentication switched on, it is that there is no user.
		if code := status.Code(err); code != codes.Unavailable && code != codes.DeadlineExceeded {
			return nil
		}
		return err
	})
}

func (c *Cluster) client(i int) (*clientv3.Client, error) {
	// By default, gRPC waits a second before it dials a starting member again.
	redial := grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: 20 * time.Millisecond, Multiplier: 1.2, MaxDelay: time.Second}, MinConnectTimeout: startTime})
	return clientv3.New(clientv3.Config{Endpoints: []string{endpoint(c.members[i])}, TLS: c.Credentials.TLS, DialOptions: []grpc.DialOption{redial}, Logger: zap.NewNop()})
}

// Leader returns which member leads, by its own word.
func (c *Cluster) Leader(ctx context.Context) (int, error) {
	failed := errors.New("no member leads")
	for i, m := range c.members {
		if !c.members[i].Running() {
			continue
		}
		client, err := c.client(i)
		if err != nil {
			return 0, err
		}
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		status, err := client.Status(attempt, endpoint(m))
		cancel()
		client.Close()
		if err != nil {
			failed = errors.Join(failed, err)
		} else if status.Leader == status.Header.MemberId {
			return i, nil
		}
	}
	return 0, failed
}

// RunIfMember runs a member of etcd, and does not return, if Start started this
// process to be one.
func RunIfMember() {
	text, ok := os.LookupEnv(etcdMemberEnv)
	if !ok {
		return
	}
	if err := runEtcdMember(text); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}
