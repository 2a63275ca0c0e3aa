package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"trivet/etcdsuites/internal/process"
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
	members []member
	command func(i int) (*exec.Cmd, error)

	mu        sync.Mutex // guards the processes, which Restart replaces
	processes []*process.Process
}

// member is what does not change about a member.
type member struct {
	name       string
	endpoint   string // HOST:PORT of etcd's API
	peer       string // HOST:PORT that the member listens on
	advertised string // HOST:PORT that its peers dial
	http       string // HOST:PORT of Trivet's own API
	data, log  string
}

// Start starts a cluster and returns when every member answers a linearizable read.
func Start(ctx context.Context, cfg Config) (_ *Cluster, err error) {
	ports, err := FreePorts(4 * max(cfg.Members, 1))
	if err != nil {
		return nil, err
	}
	c := &Cluster{cfg: cfg, processes: make([]*process.Process, max(cfg.Members, 1))}
	defer func() {
		if err != nil {
			c.Close()
		}
	}()
	var peers []string
	for i := range max(cfg.Members, 1) {
		name := fmt.Sprintf("n%d", i+1)
		m := member{name: name, endpoint: ports[4*i], peer: ports[4*i+1], http: ports[4*i+2], data: filepath.Join(cfg.Dir, name), log: filepath.Join(cfg.Dir, name+".log")}
		if m.advertised = m.peer; cfg.Partitionable {
			m.advertised = ports[4*i+3]
		}
		c.members = append(c.members, m)
		peers = append(peers, name+"="+m.advertised)
	}
	if cfg.Partitionable {
		if c.network, err = newNetwork(c.members, c.dialer); err != nil {
			return nil, err
		}
	}
	if cfg.Secured {
		if err := c.createCertificates(ctx); err != nil {
			return nil, err
		}
	}
	switch cfg.System {
	case "etcd":
		c.command = func(i int) (*exec.Cmd, error) { return etcdCommand(cfg, c.members[i], peers, c.Credentials) }
	case "trivet":
		c.command = func(i int) (*exec.Cmd, error) {
			m := c.members[i]
			args := []string{"serve", "--id", m.name, "--data", m.data, "--api", m.http, "--peer", m.peer, "--advertise-peer", m.advertised,
				"--initial-cluster", strings.Join(peers, ","), "--etcd", m.endpoint, "--log-level", "warn"}
			if cfg.QuotaBytes != 0 {
				args = append(args, "--quota", strconv.FormatInt(cfg.QuotaBytes, 10))
			}
			if cfg.Secured {
				args = append(args, "--certs", c.certs(m.name), "--client-ca", c.clientCA())
			}
			return exec.Command(cfg.Trivet, args...), nil
		}
	default:
		return nil, fmt.Errorf("no system is called %q", cfg.System)
	}
	for i := range c.members {
		if err := c.start(i); err != nil {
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

// These ports are below those of outgoing connections, which could take one before its member starts.
const firstPort, portCount = 10_000, 20_000

var (
	portOffset = rand.Int64N(portCount) // keeps concurrent processes apart
	portsTried atomic.Int64
)

// FreePorts returns n addresses of loopback on which nothing listens.
func FreePorts(n int) ([]string, error) {
	var addresses []string
	for failures := 0; len(addresses) < n; {
		address := fmt.Sprint("127.0.0.1:", firstPort+(portOffset+portsTried.Add(1))%portCount)
		if l, err := net.Listen("tcp", address); err == nil {
			l.Close()
			addresses = append(addresses, address)
		} else if failures++; failures == portCount {
			return nil, err
		}
	}
	return addresses, nil
}

func (c *Cluster) start(i int) error {
	cmd, err := c.command(i)
	if err != nil {
		return err
	}
	p, err := process.Start(cmd, c.members[i].log)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.processes[i] = p
	return nil
}

func (c *Cluster) process(i int) *process.Process {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.processes[i]
}

// Endpoints are the addresses of etcd's API, HOST:PORT, one a member.
func (c *Cluster) Endpoints() []string {
	var endpoints []string
	for _, m := range c.members {
		endpoints = append(endpoints, m.endpoint)
	}
	return endpoints
}

// Kill ends member i at once and returns when it is gone.
func (c *Cluster) Kill(i int) { c.process(i).Kill() }

// Stop shuts member i down gracefully.
func (c *Cluster) Stop(ctx context.Context, i int) error {
	ctx, cancel := context.WithTimeout(ctx, startTime)
	defer cancel()
	return c.process(i).Stop(ctx, syscall.SIGTERM)
}

// Restart starts a member that was killed or stopped, and returns when it answers.
func (c *Cluster) Restart(ctx context.Context, i int) error {
	if c.process(i).Running() {
		return fmt.Errorf("member %s is running", c.members[i].name)
	}
	if err := c.start(i); err != nil {
		return err
	}
	return c.Await(ctx, i)
}

// Ended says what the log of each member has at its end that is not running. It is for
// reports, before Close.
func (c *Cluster) Ended() string {
	var out strings.Builder
	for i, m := range c.members {
		if p := c.process(i); !p.Running() {
			fmt.Fprintf(&out, "member %s has ended: %s\n", m.name, p.LogTail())
		}
	}
	return out.String()
}

// Close kills all members.
func (c *Cluster) Close() {
	for i := range c.members {
		if p := c.process(i); p != nil {
			p.Kill()
		}
	}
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
	return c.process(i).Await(ctx, func() error {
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
	return clientv3.New(clientv3.Config{Endpoints: []string{c.members[i].endpoint}, TLS: c.Credentials.TLS, DialOptions: []grpc.DialOption{redial}, Logger: zap.NewNop()})
}

// Leader returns which member leads, by its own word.
func (c *Cluster) Leader(ctx context.Context) (int, error) {
	failed := errors.New("no member leads")
	for i, m := range c.members {
		if !c.process(i).Running() {
			continue
		}
		client, err := c.client(i)
		if err != nil {
			return 0, err
		}
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		status, err := client.Status(attempt, m.endpoint)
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
