package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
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
}

// Cluster is a running one. Its methods may be called by several goroutines.
type Cluster struct {
	members []member
	command func(i int) (*exec.Cmd, error)

	mu        sync.Mutex // guards the processes, which Restart replaces
	processes []*process
}

// member is what does not change about a member.
type member struct {
	name      string
	endpoint  string // HOST:PORT of etcd's API
	peer      string // HOST:PORT
	http      string // HOST:PORT of Trivet's own API
	data, log string
}

// Start starts a cluster and returns when every member answers a linearizable read.
func Start(ctx context.Context, cfg Config) (*Cluster, error) {
	ports, err := freePorts(3 * max(cfg.Members, 1))
	if err != nil {
		return nil, err
	}
	c := &Cluster{}
	var peers []string
	for i := range max(cfg.Members, 1) {
		name := fmt.Sprintf("n%d", i+1)
		m := member{name: name, endpoint: ports[3*i], peer: ports[3*i+1], http: ports[3*i+2], data: filepath.Join(cfg.Dir, name), log: filepath.Join(cfg.Dir, name+".log")}
		c.members = append(c.members, m)
		peers = append(peers, name+"="+m.peer)
	}
	switch cfg.System {
	case "etcd":
		c.command = func(i int) (*exec.Cmd, error) { return etcdCommand(cfg, c.members[i], peers) }
	case "trivet":
		c.command = func(i int) (*exec.Cmd, error) {
			m := c.members[i]
			args := []string{"serve", "--id", m.name, "--data", m.data, "--api", m.http, "--peer", m.peer,
				"--initial-cluster", strings.Join(peers, ","), "--etcd", m.endpoint, "--log-level", "warn"}
			if cfg.QuotaBytes != 0 {
				args = append(args, "--quota", strconv.FormatInt(cfg.QuotaBytes, 10))
			}
			return exec.Command(cfg.Trivet, args...), nil
		}
	default:
		return nil, fmt.Errorf("no system is called %q", cfg.System)
	}
	c.processes = make([]*process, len(c.members))
	for i := range c.members {
		if err := c.start(i); err != nil {
			c.Close()
			return nil, err
		}
	}
	for i := range c.members {
		if err := c.Await(ctx, i); err != nil {
			c.Close()
			return nil, err
		}
	}
	return c, nil
}

// freePorts returns n addresses of loopback on which nothing listens.
func freePorts(n int) ([]string, error) {
	var addresses []string
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close() // together, so that no two are the same
		addresses = append(addresses, l.Addr().String())
	}
	return addresses, nil
}

func (c *Cluster) start(i int) error {
	cmd, err := c.command(i)
	if err != nil {
		return err
	}
	p, err := startProcess(cmd, c.members[i].log)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.processes[i] = p
	return nil
}

func (c *Cluster) process(i int) *process {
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
func (c *Cluster) Kill(i int) { c.process(i).kill() }

// Restart starts a member that was killed, and returns when it answers.
func (c *Cluster) Restart(ctx context.Context, i int) error {
	if c.process(i).running() {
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
		if p := c.process(i); !p.running() {
			fmt.Fprintf(&out, "member %s has ended: %s\n", m.name, p.lastWords())
		}
	}
	return out.String()
}

// Close kills all members.
func (c *Cluster) Close() {
	for i := range c.members {
		if p := c.process(i); p != nil {
			p.kill()
		}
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
	p := c.process(i)
	for {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		// Not by the client's own method, which hides the code of an error.
		_, err := pb.NewKVClient(client.ActiveConnection()).Range(attempt, &pb.RangeRequest{Key: []byte{0}})
		cancel()
		// Any answer will do: with etcd's authentication switched on, it is that there is no user.
		if code := status.Code(err); code != codes.Unavailable && code != codes.DeadlineExceeded {
			return nil
		}
		select {
		case <-p.done:
			return fmt.Errorf("member %s ended: %s", c.members[i].name, p.lastWords())
		case <-ctx.Done():
			return fmt.Errorf("member %s does not serve: %w: %s", c.members[i].name, err, p.lastWords())
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func (c *Cluster) client(i int) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: []string{c.members[i].endpoint}, Logger: zap.NewNop()})
}

// Leader returns which member leads, by its own word.
func (c *Cluster) Leader(ctx context.Context) (int, error) {
	failed := errors.New("no member leads")
	for i, m := range c.members {
		if !c.process(i).running() {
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
