package main

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
)

// A leader's graceful shutdown fails no request on any member, provided that clients honor Connection: close.
func TestGracefulLeaderShutdownFailsNoRequest(t *testing.T) {
	longtest.Skip(t)
	c := startTestCluster(t)
	for range 2 {
		r := c.run("term")
		require.Zero(t, r.failed, "requests that were not acknowledged")
		t.Logf("%d acknowledged, none for %v", r.acked, r.gap)
	}
}

// A frozen leader is deposed, and resumes with a pending read that was sent after its successor acknowledged a
// write. It must return that write or fail.
func TestResumedLeaderServesNoStaleRead(t *testing.T) {
	c := startTestCluster(t)
	put := func(i int, value string) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, c.url(i)+"/v1/kv/k", strings.NewReader(value))
		require.NoError(t, err)
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.Equal(t, 2, resp.StatusCode/100, "%s", body)
	}
	for round := range 2 {
		old := c.leader()
		put(old, "old")
		c.process(old).Signal(syscall.SIGSTOP)
		put((old+1)%3, "new") // waits for the next leader
		// The frozen process's kernel still accepts connections and data.
		var reads [8]net.Conn
		for i := range reads {
			conn, err := net.Dial("tcp", strings.TrimPrefix(c.url(old), "http://"))
			require.NoError(t, err)
			defer conn.Close()
			_, err = io.WriteString(conn, "GET /v1/kv/k HTTP/1.1\r\nHost: x\r\n\r\n")
			require.NoError(t, err)
			reads[i] = conn
		}
		c.process(old).Signal(syscall.SIGCONT)
		for _, conn := range reads {
			resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
			require.NoError(t, err)
			value, err := io.ReadAll(resp.Body)
			require.NoError(t, err)
			if resp.StatusCode == http.StatusOK {
				require.Equal(t, "new", string(value), "round %d", round)
			}
		}
		c.await(old)
	}
}
