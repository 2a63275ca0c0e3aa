package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/testports"
)

// TestPlainHTTPWritesApplyOnceAcrossLeaderFailures increments a counter through a surviving member while successive leaders are
// killed. It uses plain HTTP, without retries or idempotency keys. Every request must succeed and count once.
func TestPlainHTTPWritesApplyOnceAcrossLeaderFailures(t *testing.T) {
	dir, ports := t.TempDir(), testports.Block(t)
	dev := startProcess(t, dir, os.Environ(), "dev", "--restart",
		"--api-port", strconv.Itoa(ports), "--peer-port", strconv.Itoa(ports+10))
	t.Cleanup(dev.stop)
	require.NoError(t, dev.await(`Ctrl-C stops`))
	url := func(id string) string {
		n, _ := strconv.Atoi(id[1:])
		return fmt.Sprintf("http://127.0.0.1:%d", ports+n-1)
	}
	leader, through := dev.awaitLeader(t), ""
	for _, id := range []string{"n1", "n2", "n3"} {
		if id != leader {
			through = id
		}
	}
	const writers, kills = 8, 2
	var added atomic.Int64
	done := make(chan struct{})
	var wg sync.WaitGroup
	for range writers {
		wg.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
				}
				resp, err := http.Post(url(through)+"/v1/kv/n?add=1&timeout=60s", "", nil)
				if err != nil {
					t.Error(err)
					return
				}
				body, err := io.ReadAll(resp.Body)
				resp.Body.Close()
				if err != nil || resp.StatusCode != http.StatusOK {
					t.Errorf("%s: %v", body, err)
					return
				}
				added.Add(1)
			}
		})
	}
	for range kills {
		before := added.Load()
		require.NoError(t, poll(func() bool { return added.Load() > before+200 || t.Failed() }))
		// The writers' member must survive, so stop once it is the leader.
		if leader = dev.leader(); leader == through {
			break
		}
		elections := func() int { return strings.Count(dev.Output(), "is the leader now") } // the restarted member may win
		held := elections()
		require.NoError(t, syscall.Kill(dev.nodePID(t, leader), syscall.SIGKILL))
		err := poll(func() bool { return elections() > held || t.Failed() })
		require.NoError(t, err, dev.Output())
		t.Logf("killed %s; %s leads", leader, dev.leader())
	}
	before := added.Load()
	require.NoError(t, poll(func() bool { return added.Load() > before+200 || t.Failed() }))
	close(done)
	wg.Wait()
	resp, err := http.Get(url(through) + "/v1/kv/n")
	require.NoError(t, err)
	defer resp.Body.Close()
	value, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Equal(t, strconv.FormatInt(added.Load(), 10), string(value))
	t.Logf("%d additions", added.Load())
}
