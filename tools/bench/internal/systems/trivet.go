package systems

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"

	"trivet/bench/internal/load"
	"trivet/client"
)

// clusterNodes is how many nodes those have that have nodes.
const clusterNodes = 3

// Trivet is processes of `trivet serve` with its defaults.
type Trivet struct {
	// Binary is the path of cmd/trivet.
	Binary string
	// Members is how many there are; 0 means three. With fewer they show what replication costs, and the name ends in their number.
	Members int
	// Profiled, if it is set, gets the address at which each node can be profiled, by /debug/pprof/. It is called
	// when they serve.
	Profiled func(addresses []string)
}

func (t Trivet) Name() string {
	if t.members() == clusterNodes {
		return "trivet"
	}
	return fmt.Sprintf("trivet%d", t.Members)
}

func (t Trivet) members() int { return cmp.Or(t.Members, clusterNodes) }

func (Trivet) Ways() []string { return []string{"http", "go", "nethttp", "etcd"} }

func (t Trivet) Version(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, t.Binary, "--version").Output()
	if err != nil {
		return "", fmt.Errorf("%s --version: %w", t.Binary, err)
	}
	version := strings.TrimSpace(strings.TrimPrefix(string(out), "trivet version "))
	if version != "devel" {
		return version, nil
	}
	// All builds between releases have this name, and runs of two are no one comparison.
	binary, err := os.ReadFile(t.Binary)
	return fmt.Sprintf("%s (%.4x)", version, sha256.Sum256(binary)), err
}

// trivetCluster is its running servers.
type trivetCluster struct {
	*processes
	api, etcd []int // ports
	dir       string
}

func (c *trivetCluster) etcdClient(nodes []int) (*clientv3.Client, error) {
	return newEtcdClient(c.etcd, nodes)
}

func (t Trivet) Start(ctx context.Context, env Env) (Cluster, error) {
	c := &trivetCluster{dir: env.Dir}
	var peers, profiled []string
	for i := range t.members() {
		api, err := env.Port()
		if err != nil {
			return nil, err
		}
		peer, err := env.Port()
		if err != nil {
			return nil, err
		}
		etcd, err := env.Port()
		if err != nil {
			return nil, err
		}
		c.api, c.etcd = append(c.api, api), append(c.etcd, etcd)
		peers = append(peers, fmt.Sprintf("n%d=127.0.0.1:%d", i+1, peer))
		if t.Profiled != nil {
			port, err := env.Port()
			if err != nil {
				return nil, err
			}
			profiled = append(profiled, fmt.Sprintf("127.0.0.1:%d", port))
		}
	}
	var err error
	c.processes, err = startAll(t.members(), func(i int) (*process, error) {
		id, peer, _ := strings.Cut(peers[i], "=")
		cmd := exec.Command(t.Binary, "serve", "--id", id, "--data", filepath.Join(env.Dir, id), "--api", fmt.Sprintf("127.0.0.1:%d", c.api[i]),
			"--peer", peer, "--etcd", fmt.Sprintf("127.0.0.1:%d", c.etcd[i]), "--initial-cluster", strings.Join(peers, ","), "--log-level", "warn")
		if t.Profiled != nil {
			cmd.Args = append(cmd.Args, "--pprof", profiled[i])
		}
		return startProcess(cmd, filepath.Join(env.Dir, id+".log"))
	})
	if err != nil {
		return nil, err
	}
	for i := range c.nodes {
		if err := c.nodes[i].await(ctx, func(ctx context.Context) error {
			_, err := c.ask(ctx, i, "/readyz")
			return err
		}); err != nil {
			c.Close()
			return nil, err
		}
	}
	if t.Profiled != nil {
		t.Profiled(profiled)
	}
	return c, nil
}

// ask gets a document of node i.
func (c *trivetCluster) ask(ctx context.Context, i int, path string) ([]byte, error) {
	conn := newHTTPConn(c.api[i])
	defer conn.Close()
	status, body, err := conn.do(ctx, prepare("GET", path, "", nil))
	if err != nil {
		return nil, err
	}
	if status != 200 {
		return nil, unexpected(status, body)
	}
	return body, nil
}

func (c *trivetCluster) Leader(ctx context.Context) (int, error) {
	var failed error
	for i := range c.nodes {
		body, err := c.ask(ctx, i, "/v1/status")
		if err != nil {
			failed = err
			continue
		}
		var status struct{ Role string }
		if err := json.Unmarshal(body, &status); err != nil {
			return 0, err
		}
		if status.Role == "leader" {
			return i, nil
		}
	}
	return 0, errors.Join(errors.New("no node leads"), failed)
}

func (c *trivetCluster) Open(ctx context.Context, way string, o Options) (Client, error) {
	switch way {
	case "http":
		return openTrivetHTTP(ctx, c, o)
	case "go":
		return openTrivetGo(ctx, c, o)
	case "nethttp":
		return openTrivetNetHTTP(ctx, c, o)
	case "etcd":
		return openEtcdGo(ctx, c, o)
	}
	return nil, fmt.Errorf("trivet is not spoken to by %q", way)
}

// client returns a Go client of the nodes; nil means all.
func (c *trivetCluster) client(ctx context.Context, nodes []int) (*client.Client, error) {
	// It would find the others.
	cfg := client.Config{DisableDiscovery: nodes != nil && len(nodes) < len(c.api)}
	for i, port := range c.api {
		if nodes == nil || slices.Contains(nodes, i) {
			cfg.Endpoints = append(cfg.Endpoints, fmt.Sprintf("http://127.0.0.1:%d", port))
		}
	}
	return client.Open(ctx, cfg)
}

func (c *trivetCluster) Load(ctx context.Context, from, to, valueBytes int) error {
	cl, err := c.client(ctx, nil)
	if err != nil {
		return err
	}
	defer cl.Close()
	return loadBatches(ctx, from, to, batchKeys(500, valueBytes), func(ctx context.Context, from, to int) error {
		ops := make([]client.Op, 0, to-from)
		for i := from; i < to; i++ {
			ops = append(ops, client.OpPut(load.Key(i), load.Value(valueBytes)))
		}
		_, err := cl.Txn().Then(ops...).Commit(ctx)
		return err
	})
}

// SnapshotsUnderWay goes by the name that hashicorp/raft gives the folder of an unfinished snapshot.
func (c *trivetCluster) SnapshotsUnderWay() []string {
	names, _ := fs.Glob(os.DirFS(c.dir), "n*/snapshots/*.tmp") // the error is of the pattern
	return names
}

func (c *trivetCluster) Snapshot(ctx context.Context, w io.Writer) error {
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	cl, err := c.client(ctx, []int{leader})
	if err != nil {
		return err
	}
	defer cl.Close()
	return cl.SnapshotSave(ctx, w, nil)
}

// loaders is how many batches are written at a time when keys are loaded.
const loaders = 8

// batchKeys returns how many keys are loaded together: most, or as many as have a MiB of values, since etcd takes no request of more than 1.5.
func batchKeys(most, valueBytes int) int { return min(most, max(1, 1<<20/max(1, valueBytes))) }

// loadBatches calls write for all of from to to, in parts of at most step keys,
// several at a time, until all are written or one has failed.
func loadBatches(ctx context.Context, from, to, step int, write func(ctx context.Context, from, to int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	next.Store(int64(from))
	var wg sync.WaitGroup
	for range loaders {
		wg.Go(func() {
			for ctx.Err() == nil {
				at := int(next.Add(int64(step))) - step
				if at >= to {
					return
				}
				if err := write(ctx, at, min(at+step, to)); err != nil {
					cancel(fmt.Errorf("load keys %d to %d: %w", at, min(at+step, to), err))
				}
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}
