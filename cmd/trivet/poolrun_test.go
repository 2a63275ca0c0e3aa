package main

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
	"trivet/internal/testing/testports"
	"trivet/trivettest"
)

// pool run --joins removes an instance as soon as it dies, without waiting for its TTL.
func TestPoolRunWithJoinsRemovesTheInstanceWhenItsProcessDies(t *testing.T) {
	longtest.Skip(t)
	dir, port, binary := t.TempDir(), testports.Block(t), buildServiceb(t)
	cluster := trivettest.Start(t)
	pool := cluster.Client().Pool("b")
	_, err := pool.Create(t.Context(), client.PoolSettings{TTL: time.Hour})
	require.NoError(t, err)

	address, endpoints := fmt.Sprintf("127.0.0.1:%d", port), strings.Join(cluster.Endpoints(), ",")
	p := startProcess(t, dir, os.Environ(), "pool", "run", "b", "--joins", "--address", address, "--endpoints", endpoints, "--",
		"sh", "-c", "echo pid $$; exec "+binary+" --pool b --listen "+address+" --trivet "+endpoints)
	require.NoError(t, p.await("joined"))
	instances := func() int {
		status, err := pool.Describe(t.Context())
		require.NoError(t, err)
		return len(status.Instances)
	}
	require.Equal(t, 1, instances())
	var pid int
	_, err = fmt.Sscanf(p.Output(), "pid %d", &pid)
	require.NoError(t, err)
	require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
	status, err := p.ended()
	require.NoError(t, err)
	require.Equal(t, 128+9, status)
	require.Zero(t, instances())
}
