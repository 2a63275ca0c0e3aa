package systems

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"trivet/bench/internal/load"
	"trivet/client"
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
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("trivet %s: %w: %s", args[0], err, &stderr)
	}
	return out, nil
}

type trivetCluster struct {
	*servers
	pprof []int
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
	if c.pprof, err = freePorts(len(members)); err != nil {
		return nil, err
	}
	if c.servers, err = newServers(env, len(members)); err != nil {
		return nil, err
	}
	var initial []string
	for i, port := range c.peer {
		initial = append(initial, serverID(i)+"="+c.remote(port))
	}
	c.command = func(i int) *exec.Cmd {
		cmd := t.command(context.Background(), "serve", "--id", serverID(i), "--data", c.dir(i), "--api", loopback(c.api[i]),
			"--peer", loopback(c.peer[i]), "--advertise-peer", c.remote(c.peer[i]), "--initial-cluster", strings.Join(initial, ","),
			"--pprof", loopback(c.pprof[i]), "--log-level", "warn")
		cmd.Args = append(cmd.Args, t.Flags...)
		if env.Secure {
			cmd.Args = append(cmd.Args, "--certs", filepath.Join(env.Dir, "certs", serverID(i)))
		}
		return cmd
	}
	c.ready = func(ctx context.Context, i int) error {
		_, err := c.get(ctx, i, "/readyz")
		return err
	}
	if env.Secure {
		return started(c, c.startSecure(ctx, t))
	}
	return started(c, c.start(ctx, members...))
}

// startSecure creates certificates, starts the members, and creates a token for the benchmark's keys.
func (c *trivetCluster) startSecure(ctx context.Context, t Trivet) error {
	cmd := t.command(ctx, "cert", "init")
	for i, port := range c.api {
		cmd.Args = append(cmd.Args, serverID(i)+"="+loopback(port))
	}
	cmd.Dir = c.env.Dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("trivet cert init: %w: %s", err, out)
	}
	admin := filepath.Join(c.env.Dir, "certs", "admin")
	ca, err := os.ReadFile(filepath.Join(admin, "ca.crt"))
	if err != nil {
		return err
	}
	c.tls = &tls.Config{RootCAs: x509.NewCertPool()}
	c.tls.RootCAs.AppendCertsFromPEM(ca)
	if err := c.start(ctx, 0, 1, 2); err != nil {
		return err
	}
	token, err := t.command(ctx, "token", "create", "bench", "--write", load.Prefix, "--certs", admin).Output()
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

// ProfileURLs returns the URLs of the members' CPU profiles, or nil if c is not a Trivet cluster.
func ProfileURLs(c Cluster) (urls []string) {
	if c, ok := c.(*trivetCluster); ok {
		for _, port := range c.pprof {
			urls = append(urls, "http://"+loopback(port)+"/debug/pprof/profile")
		}
	}
	return urls
}

func (c *trivetCluster) get(ctx context.Context, member int, path string) ([]byte, error) {
	h := c.httpCaller(1)
	defer h.Close()
	return h.call(ctx, http.MethodGet, c.Endpoints()[member]+path, nil)
}

func (c *trivetCluster) Leader(ctx context.Context) (int, error) {
	return c.awaitLeader(ctx, func(ctx context.Context, i int) (bool, error) {
		var status struct{ Role string }
		body, err := c.get(ctx, i, "/v1/status")
		if err == nil {
			err = json.Unmarshal(body, &status)
		}
		return status.Role == "leader", err
	})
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
