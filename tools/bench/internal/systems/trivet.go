package systems

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"trivet/bench/internal/load"
	"trivet/client"
	"trivet/jepsen-lite/cluster"
)

// Trivet is three members with default settings.
type Trivet struct {
	// Binary is the path of the trivet program.
	Binary string
	// Single starts only one member, which does not support Env.Secure.
	Single bool
	// Flags are added to trivet serve.
	Flags []string
	// Env is added to the environment.
	Env []string
}

func (t Trivet) Version(ctx context.Context) (string, error) {
	out, err := t.command(ctx, "--version").Output()
	return strings.TrimSpace(strings.TrimPrefix(string(out), "trivet version ")), err
}

// command ignores the TRIVET_ variables, which are meant for the user's own cluster.
func (t Trivet) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, t.Binary, args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "TRIVET_") })
	cmd.Env = append(cmd.Env, t.Env...)
	return cmd
}

// Run runs a client command against a cluster, and returns its standard output.
func (t Trivet) Run(ctx context.Context, c Cluster, args ...string) ([]byte, error) {
	var stderr strings.Builder
	cmd := t.command(ctx, args...)
	cmd.Args, cmd.Stderr = append(cmd.Args, "--endpoints", strings.Join(c.Endpoints(), ",")), &stderr
	if c, ok := c.(*trivetCluster); ok && c.env.Secure {
		cmd.Args = append(cmd.Args, "--certs", c.harness.AdminDir)
	}
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("trivet %s: %w: %s", args[0], err, &stderr)
	}
	return out, nil
}

type trivetCluster struct {
	*servers
	tls   *tls.Config // nil unless secure
	token string
}

func (t Trivet) Start(ctx context.Context, env Env) (_ Cluster, err error) {
	c, members := &trivetCluster{}, []int{0, 1, 2}
	if t.Single {
		members = members[:1]
	}
	if t.Binary, err = filepath.Abs(t.Binary); err != nil {
		return nil, err
	}
	if c.servers, err = newServers(env, cluster.Config{Binary: t.Binary, Nodes: len(members), TLS: env.Secure}); err != nil {
		return nil, err
	}
	for i, m := range c.members {
		m.Advertised, m.Args = c.remote(c.peer[i]), append([]string{"--pprof", m.Spare(0), "--log-level", "warn"}, t.Flags...)
	}
	c.command = func(i int) *exec.Cmd {
		c.members[i].Bootstrap = cluster.InitialCluster(c.members...)
		return t.command(context.Background(), c.members[i].ServeCommand().Args[1:]...)
	}
	c.ready = func(ctx context.Context, i int) error {
		_, err := c.members[i].Get(ctx, "/readyz")
		return err
	}
	if env.Secure {
		return started(c, c.startSecure(ctx, t))
	}
	return started(c, c.start(ctx, members...))
}

// startSecure starts the members, and creates a token for the benchmarks' keys.
func (c *trivetCluster) startSecure(ctx context.Context, t Trivet) (err error) {
	if c.tls, _, err = c.harness.Credentials(); err != nil {
		return err
	}
	if err := c.start(ctx, 0, 1, 2); err != nil {
		return err
	}
	token, err := t.command(ctx, "token", "create", "bench", "--write", load.Prefix, "--write", "orders/", "--metrics", "--certs", c.harness.AdminDir).Output()
	if err != nil {
		return fmt.Errorf("trivet token create: %w", err)
	}
	c.token = strings.TrimSpace(string(token))
	return nil
}

func (c *trivetCluster) scheme() string {
	if c.env.Secure {
		return "https"
	}
	return "http"
}

func (c *trivetCluster) Endpoints() []string { return c.urls(c.scheme()) }

// Credentials returns what a service needs to call a secured Trivet cluster. For any other, the configuration is nil.
func Credentials(c Cluster) (_ *tls.Config, token string) {
	if c, ok := c.(*trivetCluster); ok {
		return c.tls, c.token
	}
	return nil, ""
}

// ProfileURLs returns the URLs of the members' CPU profiles, or nil if c is not a Trivet cluster.
func ProfileURLs(c Cluster) (urls []string) {
	if c, ok := c.(*trivetCluster); ok {
		for _, m := range c.members {
			urls = append(urls, "http://"+m.Spare(0)+"/debug/pprof/profile")
		}
	}
	return urls
}

func (c *trivetCluster) Leader(ctx context.Context) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, startTime)
	defer cancel()
	leader, err := c.harness.AwaitLeader(ctx)
	return max(0, slices.Index(c.members, leader)), err
}

func (c *trivetCluster) Load(ctx context.Context, keys, valueBytes int) error {
	cl, err := c.goClient(ctx, Options{})
	if err != nil {
		return err
	}
	defer cl.Close()
	return loadBatches(keys, 500, func(from, to int) error {
		txn := cl.Txn()
		for i := from; i < to; i++ {
			txn.Then(client.OpPut(load.Key(i), load.Value(valueBytes)))
		}
		_, err := txn.Commit(ctx)
		return err
	})
}
