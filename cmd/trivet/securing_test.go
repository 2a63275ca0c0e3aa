package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
)

// TestSecuringARunningCluster follows docs/secure-a-cluster.md, on real members under
// load. No request may fail, be lost or be applied twice, and unauthenticated clients must be refused
// afterwards. With BINARY_OLD, the members start on that binary and are first upgraded to BINARY_NEW, also
// under load.
func TestSecuringARunningCluster(t *testing.T) {
	longtest.Skip(t)
	for _, order := range []string{"leader-last", "leader-first"} {
		t.Run(order, func(t *testing.T) {
			c := newTestCluster(t)
			c.program = os.Getenv("BINARY_OLD")
			c.startAll()
			admin, roots := c.makeCerts(t)
			if c.program != "" {
				c.program = os.Getenv("BINARY_NEW")
				load := startRollingLoad(t, client.Config{Endpoints: c.URLs()})
				c.restartEach(t, load, order, func(int, []int) {})
				load.stop(t)
				load.verify(t, c, client.Config{})
			}

			token := filepath.Join(admin, "token")
			c.command(t, token, "token", "reset", "--data", c.data(0))
			own := filepath.Join(c.Dir(), "load.token")
			c.command(t, own, "token", "create", "load", "--all", "write,lock",
				"--certs", admin, "--endpoints", strings.Join(c.URLs(), ","))
			c.secure(t, order, roots, own)
		})
	}
}

// makeCerts creates the cluster's certificates, and returns the admin directory and a client TLS configuration.
func (c *testCluster) makeCerts(t *testing.T) (admin string, roots *tls.Config) {
	t.Helper()
	dir := filepath.Join(c.Dir(), "certs")
	args := []string{"cert", "init", "--dir", dir}
	for i := range c.nodes {
		args = append(args, c.nodes[i].ID+"="+c.nodes[i].API)
	}
	c.command(t, os.DevNull, args...)
	roots, _, err := c.Credentials()
	require.NoError(t, err)
	return c.AdminDir, roots
}

// secure secures the members one at a time, under load from clients that use the token file own.
func (c *testCluster) secure(t *testing.T, order string, roots *tls.Config, own string) {
	t.Helper()
	c.certs = filepath.Join(c.Dir(), "certs")
	cfg := client.Config{Endpoints: c.URLs(), TLS: roots, TokenFile: own}
	load := startSecuringLoad(t, cfg)
	load.enough(t, 500)
	c.restartEach(t, load.rollingLoad, order, func(int, []int) {})
	load.finish(t)
	load.verify(t, c, cfg)
	t.Logf("%d requests, none failed, none lost or doubled; the slowest took %v",
		load.acked.Load(), time.Duration(load.slowest.Load()).Round(10*time.Microsecond))
	c.refusesUnauthenticated(t, roots)
}

// command runs trivet with standard output redirected to a file.
func (c *testCluster) command(t *testing.T, file string, args ...string) {
	t.Helper()
	out, err := os.Create(file)
	require.NoError(t, err)
	defer out.Close()
	var problems strings.Builder
	cmd := exec.CommandContext(t.Context(), cmp.Or(os.Getenv("BINARY_NEW"), "trivet"), args...)
	cmd.Stdout, cmd.Stderr = out, &problems
	require.NoError(t, cmd.Run(), "trivet %s: %s", strings.Join(args, " "), &problems)
	require.Empty(t, problems.String())
}

// securingLoad extends rollingLoad with session writes, gets, transactions, a watch, a lock that is held
// throughout, and a contended lock.
type securingLoad struct {
	*rollingLoad
	session *client.Client
	sums    [4]int64 // acknowledged additions, by counter
	held    *client.Lock
	watched chan error // receives the watch's result
}

func startSecuringLoad(t *testing.T, cfg client.Config) *securingLoad {
	l := &securingLoad{rollingLoad: startRollingLoad(t, cfg), watched: make(chan error, 1)}
	l.session = l.clients[0]
	var err error
	l.held, err = l.session.Lock(t.Context(), "closing/held")
	require.NoError(t, err)
	began := make(chan struct{})
	l.wg.Go(func() { l.watched <- l.watch(l.clients[3], began) })
	select {
	case <-began:
	case err := <-l.watched:
		t.Fatalf("the watch failed: %v", err)
	}
	for k := range l.sums {
		c, key := l.clients[k], fmt.Sprint("closing/sum/", k)
		l.repeat("session "+key, func(ctx context.Context, i int) error {
			sum, err := c.Add(ctx, key, 1)
			if err != nil {
				return err
			}
			l.sums[k]++
			item, err := c.Get(ctx, key)
			if err == nil && (sum != l.sums[k] || string(item.Value) != fmt.Sprint(sum)) {
				err = fmt.Errorf("%s is %d, read as %s, after %d additions", key, sum, item.Value, l.sums[k])
			}
			return err
		})
	}
	for k, c := range l.clients[:2] {
		key := fmt.Sprint("closing/txn/", k)
		l.repeat("transactions of "+key, func(ctx context.Context, i int) error {
			res, err := c.Txn().If(client.VersionOf(key).Equal(uint64(i))).Then(client.OpPut(key, nil)).Commit(ctx)
			if err == nil && !res.Succeeded {
				err = fmt.Errorf("%s was not written %d times", key, i)
			}
			return err
		})
	}
	var holders atomic.Int32
	for k, c := range l.clients[:3] {
		l.repeat(fmt.Sprint("holder ", k), func(ctx context.Context, i int) error {
			lock, err := c.Lock(ctx, "closing/passed")
			if err != nil {
				return err
			}
			if n := holders.Add(1); n != 1 {
				return fmt.Errorf("%d hold the lock", n)
			}
			_, err = c.Put(ctx, "closing/guarded", nil, lock.Guard())
			holders.Add(-1)
			if err != nil {
				return err
			}
			return lock.Unlock(ctx)
		})
	}
	return l
}

// watch asserts that every addition in a session is seen once and in order, until the key closing/end.
func (l *securingLoad) watch(c *client.Client, began chan struct{}) error {
	ctx, cancel := context.WithTimeout(context.Background(), 4*deadline)
	defer cancel()
	seen := map[string]int{}
	for f, err := range c.Watch(ctx, client.Prefix("closing/"), client.Initial()) {
		if err != nil {
			return err
		}
		switch f.Kind {
		case client.FrameSynced:
			close(began)
		case client.FrameReset:
			return fmt.Errorf("it begins again")
		}
		for _, e := range f.Events {
			key := e.Item.Key
			if key == "closing/end" {
				return nil
			}
			if !strings.HasPrefix(key, "closing/sum/") {
				continue
			}
			if seen[key]++; string(e.Item.Value) != strconv.Itoa(seen[key]) {
				return fmt.Errorf("%s is %s in event %d", key, e.Item.Value, seen[key])
			}
		}
	}
	return ctx.Err()
}

// finish ends the load, and asserts that the lock was held and the watch has seen everything.
func (l *securingLoad) finish(t *testing.T) {
	t.Helper()
	l.cancel()
	_, err := l.session.Put(t.Context(), "closing/end", nil)
	require.NoError(t, err)
	require.NoError(t, <-l.watched, "the watch")
	require.NoError(t, l.held.Err())
	require.NoError(t, l.held.Unlock(t.Context()))
	l.stop(t)
}

// refusesUnauthenticated asserts that a secured cluster rejects clients without TLS or a token, and a member without
// certificates.
func (c *testCluster) refusesUnauthenticated(t *testing.T, roots *tls.Config) {
	t.Helper()
	anonymous := &http.Client{Transport: &http.Transport{TLSClientConfig: roots}}
	defer anonymous.CloseIdleConnections()
	for i := range c.nodes {
		for scheme, want := range map[string]string{"https": "unauthenticated", "http": "https_required"} {
			resp, err := anonymous.Get(scheme + "://" + c.nodes[i].API + "/v1/kv/x")
			require.NoError(t, err)
			body, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			require.NoError(t, err)
			var problem struct{ Code string }
			require.NoError(t, json.Unmarshal(body, &problem), "%s", body)
			require.Equal(t, want, problem.Code, "%s at n%d", scheme, i+1)
		}
	}

	c.stop(0)
	c.certs = ""
	c.start(0)
	require.NoError(t, c.process(0).await(`start it with --certs|start n1 with --certs`))
}
