package main

import (
	"cmp"
	"context"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/jepsen-lite/cluster"
)

// testCluster is three members of the process harness, by index. Its methods fail the test on an error.
type testCluster struct {
	*cluster.Cluster
	tb    testing.TB
	nodes []*cluster.Member

	// These apply to each member at its next start.
	args    []string
	program string // the binary to run; empty for the test binary
	certs   string // the parent of the members' certificate directories; empty without TLS
}

func startTestCluster(t testing.TB) *testCluster {
	c := newTestCluster(t)
	c.startAll()
	return c
}

// newTestCluster returns a cluster whose members are not started yet.
func newTestCluster(t testing.TB, args ...string) *testCluster {
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	c := cluster.ForTest(t, cluster.Config{Nodes: 3})
	return &testCluster{Cluster: c, tb: t, nodes: c.Members(), args: args}
}

func (c *testCluster) data(i int) string      { return c.nodes[i].Data }
func (c *testCluster) url(i int) string       { return c.nodes[i].URL() }
func (c *testCluster) process(i int) *process { return &process{Process: c.nodes[i].Process()} }

// bounded returns the context for one wait.
func (c *testCluster) bounded() context.Context {
	ctx, cancel := context.WithTimeout(c.tb.Context(), deadline)
	c.tb.Cleanup(cancel)
	return ctx
}

func (c *testCluster) startAll() {
	for i := range c.nodes {
		c.start(i)
	}
	for i := range c.nodes {
		c.await(i)
	}
}

func (c *testCluster) start(i int) {
	m := c.nodes[i]
	m.Binary, m.Args, m.Certs = cmp.Or(c.program, "trivet"), c.args, ""
	if c.certs != "" {
		m.Certs = filepath.Join(c.certs, m.ID)
	}
	require.NoError(c.tb, m.Spawn())
}

func (c *testCluster) stop(i int) { require.NoError(c.tb, c.nodes[i].Stop(c.bounded())) }

// await waits until a member serves and has caught up.
func (c *testCluster) await(i int) {
	require.NoError(c.tb, c.nodes[i].AwaitOK(c.bounded(), "/readyz?max_lag=10"))
}

func (c *testCluster) leader() int {
	m, err := c.AwaitLeader(c.bounded())
	require.NoError(c.tb, err)
	return slices.Index(c.nodes, m)
}

// metric returns a member's metric, or "" if its version lacks it.
func (c *testCluster) metric(i int, name string) string {
	text, err := c.nodes[i].Get(c.bounded(), "/metrics")
	require.NotEmpty(c.tb, text, "%v", err)
	_, rest, _ := strings.Cut(string(text), "\n"+name+" ")
	value, _, _ := strings.Cut(rest, "\n")
	return value
}
