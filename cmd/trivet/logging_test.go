package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// All of a member's output goes through its logger, including that of raft, raft-wal, bolt, go-metrics and
// net/http.
func TestAllMemberOutputGoesThroughTheStructuredLogger(t *testing.T) {
	c := newTestCluster(t)
	start := func(i int, store string) *process {
		c.args = []string{"--log-store", store, "--snapshot-bytes", "16KiB", "--log-format", "json", "--log-level", "debug"}
		c.start(i)
		p := c.process(i)
		require.NoError(t, p.await(`"msg":"listening"`))
		return p
	}
	n1, n2, n3 := start(0, "wal"), start(1, "boltdb"), start(2, "wal")
	ctx, cancel := context.WithTimeout(t.Context(), 2*deadline)
	defer cancel()
	url := c.url(0)
	require.NoError(t, put(ctx, t, url, "k", "v"))
	// n3 stays down, to provoke warnings.
	n3.Kill()
	for i := range 50 {
		require.NoError(t, put(ctx, t, url, fmt.Sprint("k", i), strings.Repeat("v", 2000)))
	}
	n2.Kill()
	require.Error(t, put(ctx, t, url+"/nowhere", "k", "v"))
	n2 = start(1, "boltdb")
	require.NoError(t, put(ctx, t, url, "k", "v"))
	// Without an election, n2 has logged little. Make it write snapshots.
	for i := range 50 {
		require.NoError(t, put(ctx, t, url, fmt.Sprint("k", i), strings.Repeat("v", 2000)))
	}
	for _, p := range []*process{n1, n2} {
		p.Signal(syscall.SIGTERM)
	}
	for _, p := range []*process{n1, n2} {
		p.ended()
		lines := 0
		for s := bufio.NewScanner(strings.NewReader(p.Output())); s.Scan(); lines++ {
			var line struct{ Time, Level, Msg, Node string }
			require.NoError(t, json.Unmarshal(s.Bytes(), &line), "%s", s.Text())
			for name, value := range map[string]string{"time": line.Time, "level": line.Level, "msg": line.Msg, "node": line.Node} {
				require.NotEmpty(t, value, "%s", s.Text())
				require.Equal(t, 1, strings.Count(s.Text(), `,"`+name+`":`)+strings.Count(s.Text(), `{"`+name+`":`), "%s", s.Text())
			}
		}
		require.Greater(t, lines, 10)
		require.Contains(t, p.Output(), `"part":"raft"`)
	}
}
