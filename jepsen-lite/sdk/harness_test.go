//go:build linux

package sdk

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"trivet/client"
	"trivet/jepsen-lite/cluster"
)

// Faults stay in place, so a call succeeds only if the client fails over. No check depends on how long that takes.
const (
	patience = 150 * time.Second
	longTTL  = 45 * time.Second
)

// world is a secured cluster with one driver of each language.
type world struct {
	*testing.T
	ctx         context.Context
	binary, dir string
	cluster     *cluster.Cluster
	tls         *tls.Config
	admin       *client.Client
	leader      string
	followers   []string
	urls        map[string]string
	subjects    []*subject
}

// subject is a driver, named for its language. So are its keys, its lock and its queue.
type subject struct {
	*Driver
	name       string
	holdings   Holdings
	adds, jobs int // acknowledged
}

// newWorld starts a cluster on loopback or, for faults of the network, in namespaces.
func newWorld(t *testing.T, namespaces bool) *world {
	w := &world{T: t, binary: os.Getenv("SDK_CHECK_BINARY"), urls: map[string]string{}}
	if w.binary == "" {
		t.Skip("make sdk-check runs this test")
	}
	t.Parallel()
	if namespaces {
		if err := cluster.CanRoot(t.TempDir(), false); err != nil {
			t.Skipf("network namespaces need root: %v", err)
		}
	}
	var cancel context.CancelFunc
	w.dir = t.TempDir()
	w.ctx, cancel = context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)

	var err error
	w.cluster, err = cluster.Open(w.ctx, cluster.Config{Binary: w.binary, Dir: w.dir, Nodes: 3, Root: namespaces, TLS: true})
	require.NoError(t, err)
	t.Cleanup(w.cluster.Close)
	w.cluster.LogOnFailure(t)

	ca, err := os.ReadFile(w.path("certs/admin/ca.crt"))
	require.NoError(t, err)
	w.tls = &tls.Config{RootCAs: x509.NewCertPool()}
	w.tls.RootCAs.AppendCertsFromPEM(ca)
	config := client.Config{TLS: w.tls.Clone(), TokenFile: w.path("certs/admin/token")}
	for _, n := range w.cluster.Nodes() {
		config.Endpoints, w.urls[n.ID] = append(config.Endpoints, n.URL), n.URL
	}
	w.trivet("ready", "--wait", "60s")
	w.admin, err = client.Open(w.ctx, config)
	require.NoError(t, err)
	t.Cleanup(func() { _ = w.admin.Close() })
	w.findLeader()
	w.issueToken("service")
	return w
}

func (w *world) findLeader() {
	w.eventually("a leader", func() bool {
		status, _ := w.admin.Cluster(w.ctx)
		w.leader = status.Leader
		return w.leader != ""
	})
	w.followers = slices.DeleteFunc([]string{"n1", "n2", "n3"}, func(id string) bool { return id == w.leader })
}

func (w *world) path(name string) string { return filepath.Join(w.dir, name) }

// trivet runs the CLI as the admin.
func (w *world) trivet(args ...string) string {
	w.Helper()
	cmd := exec.CommandContext(w.ctx, w.binary, args...)
	cmd.Env = []string{"TRIVET_CERTS=" + w.path("certs/admin"), "TRIVET_ENDPOINTS=" + strings.Join(w.endpoints("n1"), ","), "TRIVET_TIMEOUT=60s"}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(w, err, "trivet %v: %s", args, &stderr)
	return string(out)
}

// issueToken replaces the drivers' token file.
func (w *world) issueToken(name string) {
	require.NoError(w, os.WriteFile(w.path("next"), []byte(w.trivet("token", "create", name, "--all", "write,lock")), 0o600))
	require.NoError(w, os.Rename(w.path("next"), w.path("token")))
}

// endpoints lists the members. Drivers prefer the first: see ShuffleEndpoints.
func (w *world) endpoints(first string) []string {
	urls := []string{w.urls[first]}
	for _, n := range w.cluster.Nodes() {
		if n.ID != first {
			urls = append(urls, n.URL)
		}
	}
	return urls
}

// environment returns the settings of a client.
func (w *world) environment(endpoints []string) []string {
	return []string{"TRIVET_ENDPOINTS=" + strings.Join(endpoints, ","), "TRIVET_CA=" + w.path("certs/admin/ca.crt"), "TRIVET_TOKEN_FILE=" + w.path("token")}
}

// start starts the drivers, which hold a watch, a lock and a job.
func (w *world) start(endpoints []string, ttl time.Duration) {
	root, err := filepath.Abs("../..")
	require.NoError(w, err)
	for _, language := range []Language{TypeScript, Python} {
		d, err := Start(root, language, w.environment(endpoints), w.Output())
		require.NoError(w, err)
		w.Cleanup(d.Close)
		w.subjects = append(w.subjects, &subject{Driver: d, name: string(language)})
	}
	w.each(func(s *subject) (err error) {
		s.holdings, err = s.Hold(w.ctx, s.name, ttl)
		return err
	})
}

// background runs a step for both languages at once, and returns a function that waits for it.
func (w *world) background(step func(*subject) error) (wait func()) {
	var group errgroup.Group
	for _, s := range w.subjects {
		group.Go(func() error {
			if err := step(s); err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
			return nil
		})
	}
	return func() {
		w.Helper()
		require.NoError(w, group.Wait())
	}
}

func (w *world) each(step func(*subject) error) {
	w.Helper()
	w.background(step)()
}

func (w *world) eventually(what string, condition func() bool) {
	w.Helper()
	for !condition() {
		require.NoError(w, w.ctx.Err(), "waiting for %s", what)
		time.Sleep(100 * time.Millisecond)
	}
}

// traffic returns a step that adds to a counter n times, reads it, and enqueues a job with every tenth. All must succeed.
func (w *world) traffic(n, concurrency int) func(*subject) error {
	return func(s *subject) error {
		group, ctx := errgroup.WithContext(w.ctx)
		group.SetLimit(concurrency)
		for i := range n {
			commands := []Command{{Op: "add", Key: s.name + "/count"}, {Op: "get", Key: s.name + "/count"}}
			if s.adds++; i%10 == 0 {
				commands, s.jobs = append(commands, Command{Op: "enqueue", Key: s.name}), s.jobs+1
			}
			group.Go(func() error {
				for _, c := range commands {
					if _, err := s.Do(ctx, c); err != nil {
						return fmt.Errorf("%s: %w", c.Op, err)
					}
				}
				return nil
			})
		}
		return group.Wait()
	}
}

// value returns a counter's value, and its revision.
func (w *world) value(key string) (n int, revision uint64) {
	item, _ := w.admin.Get(w.ctx, key)
	_, _ = fmt.Sscan(string(item.Value), &n)
	return n, item.ModRevision
}

// verify checks that every write and job took effect once, that the watch saw each change once, and that nothing was lost.
func (w *world) verify() {
	w.Helper()
	w.each(func(s *subject) error { return s.holdings.Check(w.ctx) })
	for _, s := range w.subjects {
		w.eventually(s.name+"'s jobs", func() bool { jobs, _ := w.value(s.name + "/jobs"); return jobs >= s.jobs })
		state := w.caughtUp(s)
		adds, _ := w.value(s.name + "/count")
		jobs, _ := w.value(s.name + "/jobs")
		require.Equal(w, []int{s.adds, s.jobs, s.jobs + 1, 1}, []int{adds, jobs, len(state.Runs), state.Snapshots}, "%s: adds, jobs, handled jobs, snapshots", s.name)
		require.IsIncreasing(w, state.Changes, s.name)
		require.Len(w, state.Changes, s.adds+s.jobs+2, s.name)
	}
}

// caughtUp waits until the watch has the counters' latest revisions.
func (w *world) caughtUp(s *subject) State {
	w.Helper()
	_, adds := w.value(s.name + "/count")
	_, jobs := w.value(s.name + "/jobs")
	state, err := s.Await(w.ctx, func(state State) bool {
		return state.Mirror[s.name+"/count"] == adds && state.Mirror[s.name+"/jobs"] >= jobs
	})
	require.NoError(w, err, s.name)
	return state
}
