package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/cmd/trivet/internal/connect"
	"trivet/store"
)

// TestRollbackOfAHeldUpgrade follows docs/upgrade.md under load. While the level is held, the new
// binary writes every kind of file, and the old one must then accept them all.
func TestRollbackOfAHeldUpgrade(t *testing.T) {
	released, current := os.Getenv("BINARY_OLD"), os.Getenv("BINARY_NEW")
	if released == "" || current == "" {
		t.Skip("needs BINARY_OLD and BINARY_NEW; run make compat")
	}
	for _, logStore := range []string{"wal", "boltdb"} {
		t.Run(logStore, func(t *testing.T) { testRollback(t, released, current, logStore) })
	}
}

func testRollback(t *testing.T, released, current, logStore string) {
	c := &upgradeCluster{testCluster: newTestCluster(t, "--log-store", logStore, "--snapshot-bytes", "128KiB"), t: t}
	admin, roots := c.makeCerts(t)
	token, err := connect.ReadTokenFile(filepath.Join(admin, "token"))
	require.NoError(t, err)
	t.Setenv("TRIVET_CERTS", admin)
	t.Setenv("TRIVET_TIMEOUT", deadline.String())
	c.certs = filepath.Dir(admin)
	c.program = released
	c.startAll()
	cfg := client.Config{Endpoints: c.URLs(), TLS: roots, Token: token}
	c.load = startRollingLoad(t, cfg)
	c.load.enough(t, 500)
	level := c.metric(0, "trivet_state_level")
	t.Log("the release is at level", level)
	c.archive()

	t.Setenv("TRIVET_HOLD_LEVEL", level)
	t.Setenv("TRIVET_ALLOW_HOST", "balancer.test") // makes each member issue a certificate
	c.switchTo(current)
	c.cli("token", "create", "held", "--read", "held/")
	c.cli("put", "held/key", "value", "--ttl", "1h")
	c.cli("pool", "create", "held")
	c.writeRules()
	lock, err := c.load.clients[0].Lock(t.Context(), "held")
	require.NoError(t, err)
	c.replace(2)
	c.awaitSnapshots()
	c.archive()
	c.cli("snapshot", "save", "held.snapshot")
	c.requireLevel(level)

	// One member crashes, so that the release also replays a log that was not closed.
	c.nodes[0].Kill()
	c.program = released
	c.start(0)
	c.await(0)
	c.switchTo(released)
	c.requireLevel(level)
	require.Equal(t, "value", c.cli("get", "held/key"))
	require.Contains(t, c.cli("token", "list"), "held")
	c.requireRules()
	require.NoError(t, lock.Unlock(t.Context()))
	for _, name := range c.archives() {
		c.cli("backup", "verify", "--all", "--from", "archive", "--cluster", name)
	}
	c.archive()
	c.load.stop(t)
	c.load.verify(t, c.testCluster, cfg)
	c.cli("snapshot", "restore", "held.snapshot", "--yes")

	// What the new binary recorded before the rollback must not stop a second upgrade.
	c.load = startRollingLoad(t, cfg)
	c.switchTo(current)
	c.requireLevel(level)
	c.cli("cluster", "finalize")
	c.archive()
	c.load.enough(t, 500)
	c.load.stop(t)
	c.load.verify(t, c.testCluster, cfg)
	c.requireLevel(strconv.Itoa(store.Level))
}

// upgradeCluster is a secured cluster under load. Its commands use the members' current binary.
type upgradeCluster struct {
	*testCluster
	t    *testing.T
	load *rollingLoad
}

func (c *upgradeCluster) try(args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(c.t.Context(), c.program, args...)
	cmd.Dir, cmd.Stderr = c.Dir(), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%v: %w: %s", cmd, err, &stderr)
	}
	return string(out), nil
}

func (c *upgradeCluster) cli(args ...string) string {
	c.t.Helper()
	out, err := c.try(args...)
	require.NoError(c.t, err)
	return out
}

func (c *upgradeCluster) switchTo(program string) {
	c.program = program
	c.restartEach(c.t, c.load, "leader-first", func(int, []int) {})
}

func (c *upgradeCluster) requireLevel(level string) {
	c.t.Helper()
	for i := range c.nodes {
		require.Equal(c.t, level, c.metric(i, "trivet_state_level"), "n%d", i+1)
	}
}

// writeRules creates a deadline, a job group, an array index and a prefix quota.
func (c *upgradeCluster) writeRules() {
	c.cli("quota", "set", "held/tagged/", "1MiB")
	c.cli("put", "held/tagged/a", `{"tags":["x","y"]}`, "--expires-at", time.Now().Add(time.Hour).Format(time.RFC3339))
	c.cli("index", "create", "held", "--prefix", "held/tagged/", "--field", "/tags", "--each", "/tags")
	c.cli("queue", "enqueue", "held", "first", "--group", "g")
	c.cli("queue", "enqueue", "held", "second", "--group", "g")
}

// requireRules checks what writeRules created.
func (c *upgradeCluster) requireRules() {
	require.Contains(c.t, c.cli("quota", "list"), "held/tagged/")
	require.Contains(c.t, c.cli("index", "query", "held", "y"), "held/tagged/a")
	require.Contains(c.t, c.cli("queue", "status", "held", "--json"), `"blocked":1`)
	item, err := c.load.clients[0].Get(c.t.Context(), "held/tagged/a")
	require.NoError(c.t, err)
	lease, err := c.load.clients[0].LeaseInfo(c.t.Context(), item.Lease)
	require.NoError(c.t, err)
	require.NotZero(c.t, lease.ExpiresAt)
}

// replace gives a member a new data directory and new certificates.
func (c *upgradeCluster) replace(i int) {
	id := fmt.Sprint("n", i+1)
	c.nodes[i].Kill()
	require.NoError(c.t, os.RemoveAll(c.data(i)))
	require.NoError(c.t, os.RemoveAll(filepath.Join(c.certs, id)))
	require.NoError(c.t, os.WriteFile(filepath.Join(c.Dir(), "join.token"), []byte(c.cli("cluster", "replace", id)), 0o600))
	args := c.args
	c.args = append([]string{"--join", strings.Join(c.URLs(c.nodes[i]), ","), "--join-token-file", filepath.Join(c.Dir(), "join.token")}, args...)
	c.start(i)
	c.args = args
	c.await(i)
	require.NoError(c.t, poll(func() bool { return c.metric(i, "trivet_raft_voters") == "3" }))
}

// awaitSnapshots waits until every member has written another snapshot.
func (c *upgradeCluster) awaitSnapshots() {
	list := func(i int) string {
		complete, err := filepath.Glob(filepath.Join(c.data(i), "snapshots", "*[0-9]"))
		require.NoError(c.t, err)
		return fmt.Sprint(complete)
	}
	for i, before := range []string{list(0), list(1), list(2)} {
		require.NoError(c.t, poll(func() bool { return list(i) != before }))
	}
}

// archives lists the backup target, oldest first. After a gap in the log, the current binary starts
// another archive, which the release selects only by name.
func (c *upgradeCluster) archives() (names []string) {
	entries, _ := os.ReadDir(filepath.Join(c.Dir(), "archive")) // missing before the first backup
	for _, e := range entries {
		if e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names
}

// archive continues the backup archive until it covers a new write.
func (c *upgradeCluster) archive() {
	archiver := startProgram(c.t, c.program, c.Dir(), os.Environ(), "backup", "run", "--to", "archive", "--every", "1s")
	defer archiver.stop()
	put, err := c.load.clients[0].Put(c.t.Context(), "archived", nil)
	require.NoError(c.t, err)
	var failure error
	err = poll(func() bool {
		names := c.archives()
		if len(names) == 0 {
			return false
		}
		var out string
		var restored struct{ Revision uint64 }
		if out, failure = c.try("restore", "--from", "archive", "--cluster", names[0], "-o", "latest.snapshot", "--json"); failure == nil {
			failure = json.Unmarshal([]byte(out), &restored)
		}
		return restored.Revision >= put.Revision
	})
	require.NoError(c.t, err, "%v\n%s", failure, archiver.Output())
}
