package client_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"trivet/client"
)

// shared returns the endpoints of one cluster for all tests and examples. Each of them starts with it empty
// (emptied). The cluster runs in a child process, because this package's tests must not import the server; see
// package blackbox. The first call may have to compile it, so a caller sets its deadline afterwards.
var shared = sync.OnceValues(func() ([]string, error) {
	child := exec.Command("go", "run", "trivet/trivettest/internal/childcluster")
	child.Stderr = os.Stderr
	stdin, err := child.StdinPipe()
	if err != nil {
		return nil, err
	}
	stdout, err := child.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := child.Start(); err != nil {
		return nil, err
	}
	stopShared = func() error { return errors.Join(stdin.Close(), child.Wait()) }
	line, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		return nil, fmt.Errorf("the shared cluster did not start: %w", err)
	}
	return strings.Fields(line), nil
})

// stopShared is nil until the shared cluster's process has started.
var stopShared func() error

type closingShared struct{ m *testing.M }

// Run stops the shared cluster before goleak checks.
func (c closingShared) Run() int {
	code := c.m.Run()
	if stopShared != nil {
		if err := stopShared(); err != nil {
			fmt.Fprintln(os.Stderr, "the shared cluster failed:", err)
			return 1
		}
	}
	return code
}

func TestMain(m *testing.M) {
	// A server that has refused a body waits half a second before it closes the connection.
	goleak.VerifyTestMain(closingShared{m}, goleak.IgnoreAnyFunction("net/http.(*conn).closeWriteAndWait"))
}

// emptied removes all keys and pools of the shared cluster, and returns its endpoints.
func emptied() ([]string, error) {
	urls, err := shared()
	if err != nil {
		return nil, err
	}
	c, err := client.Open(context.Background(), client.Config{Endpoints: urls})
	if err != nil {
		return nil, err
	}
	pools, err := c.Pools(context.Background())
	for _, pool := range pools { // a pool's keys can only be deleted with the pool
		err = errors.Join(err, c.Pool(pool.Name).Delete(context.Background(), true))
	}
	_, deleted := c.DeleteRange(context.Background(), client.All())
	return urls, errors.Join(err, deleted, c.Close())
}

func endpoints(t testing.TB) []string {
	t.Helper()
	urls, err := emptied()
	require.NoError(t, err)
	return urls
}

// open opens a client that is closed when the test ends.
func open(t testing.TB, cfg client.Config) *client.Client {
	t.Helper()
	c, err := client.Open(t.Context(), cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// within returns a context for a test's calls, with enough time for a cluster to start.
func within(t testing.TB) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	t.Cleanup(cancel)
	return ctx
}
