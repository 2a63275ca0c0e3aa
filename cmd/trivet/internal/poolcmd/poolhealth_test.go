package poolcmd

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
)

// startService serves one connection at a time, and returns a poolRun without --health for it.
func startService(t *testing.T, serve func(net.Conn)) *poolRun {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	var serving sync.WaitGroup
	t.Cleanup(func() {
		l.Close()
		serving.Wait()
	})
	serving.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			serve(conn)
			conn.Close()
		}
	})
	r := &poolRun{address: l.Addr().String(), healthTimeout: time.Second, hung: time.Minute}
	r.Log = io.Discard
	return r
}

// respond reads a request, and responds with the status.
func respond(status int) func(net.Conn) {
	return func(conn net.Conn) {
		if _, err := http.ReadRequest(bufio.NewReader(conn)); err == nil {
			(&http.Response{StatusCode: status, ProtoMajor: 1}).Write(conn)
		}
	}
}

func TestTheDefaultCheckPassesAnyServiceUntilItHangs(t *testing.T) {
	for name, serve := range map[string]func(net.Conn){
		"a health route":    respond(http.StatusOK),
		"no health route":   respond(http.StatusNotFound),
		"no GET":            respond(http.StatusNotImplemented),
		"a greeting":        func(conn net.Conn) { io.WriteString(conn, "220 ready\r\n") },
		"an echo":           func(conn net.Conn) { io.Copy(conn, conn) },
		"a silent protocol": func(conn net.Conn) { io.Copy(io.Discard, conn) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var running sync.Mutex
			r := startService(t, func(conn net.Conn) {
				running.Lock()
				defer running.Unlock()
				serve(conn)
			})
			passes := func() bool { return r.checkHealth(t.Context()) == nil && r.passedCheck.Load() }
			for range 3 {
				require.Eventually(t, passes, time.Minute, time.Millisecond)
			}
			running.Lock()
			err := r.checkHealth(t.Context())
			running.Unlock()
			require.Error(t, err)
			require.NotErrorIs(t, err, errBusy)
			require.Eventually(t, passes, time.Minute, time.Millisecond)
		})
	}
}

func TestTheDefaultCheckDetectsStuckHandlersInAServerThatStillReads(t *testing.T) {
	t.Parallel()
	var stuck atomic.Bool
	r := startService(t, func(conn net.Conn) {
		if stuck.Load() {
			io.Copy(io.Discard, conn)
		}
		respond(http.StatusNotFound)(conn)
	})
	r.healthTimeout = time.Minute
	require.NoError(t, r.checkHealth(t.Context()))
	stuck.Store(true)
	r.healthTimeout = 100 * time.Millisecond
	require.Error(t, r.checkHealth(t.Context()))
}

func TestTheDefaultCheckFailsAServerErrorOnceTheRouteHasSucceeded(t *testing.T) {
	var status atomic.Int64
	r := startService(t, func(conn net.Conn) { respond(int(status.Load()))(conn) })
	r.healthTimeout = time.Minute
	for i, step := range []struct {
		status int64
		passes bool
	}{{503, true}, {500, true}, {200, true}, {503, false}, {404, true}, {500, false}, {204, true}} {
		status.Store(step.status)
		require.Equal(t, step.passes, r.checkHealth(t.Context()) == nil, "step %d", i)
	}
}

func TestAServiceGetsNoRequestIfHangsAreNotDetected(t *testing.T) {
	var received atomic.Int64
	r := startService(t, func(conn net.Conn) {
		n, _ := conn.Read(make([]byte, 1))
		received.Add(int64(n))
	})
	r.healthTimeout, r.hung = time.Minute, 0
	require.NoError(t, r.checkHealth(t.Context()))
	require.Zero(t, received.Load())
}

func TestAServiceThatHasNeverReactedToACheckIsNotHung(t *testing.T) {
	t.Parallel()
	r := startService(t, func(net.Conn) { <-t.Context().Done() })
	for range 2 {
		require.NoError(t, r.checkHealth(t.Context()))
	}
	require.False(t, r.passedCheck.Load())
}

// The kernel's queues are real, so this test cannot use virtual time.
func TestACheckBehindABacklogFailsAsBusyOnlyWhileTheBacklogAdvances(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs Linux's socket diagnostics")
	}
	t.Parallel()
	var hang, hung atomic.Bool
	r := startService(t, func(conn net.Conn) {
		conn.Read(make([]byte, 1024))
		work := time.After(200 * time.Millisecond)
		if hang.Load() {
			work = nil
			hung.Store(true)
		}
		select {
		case <-work:
		case <-t.Context().Done():
		}
	})
	r.health, r.healthTimeout = "/healthz", 2*time.Second
	for range 100 {
		conn, err := net.Dial("tcp", r.address)
		require.NoError(t, err)
		defer conn.Close()
		_, err = io.WriteString(conn, "GET /report HTTP/1.0\r\n\r\n")
		require.NoError(t, err)
	}
	require.ErrorIs(t, r.checkHealth(t.Context()), errBusy)
	require.NotNil(t, r.aliveAt.Load())

	r.respondedAt.Store(new(time.Now().Add(-2 * r.hung)))
	require.NotErrorIs(t, r.checkHealth(t.Context()), errBusy, "heartbeats look like a backlog, so it is no excuse for ever")
	r.noteResponse()

	hang.Store(true)
	require.Eventually(t, hung.Load, time.Minute, time.Millisecond)
	err := r.checkHealth(t.Context())
	require.Error(t, err)
	require.NotErrorIs(t, err, errBusy)
}

func TestACheckBehindAQueueInsideTheServiceFailsAsBusyOnlyWhileTheQueueAdvances(t *testing.T) {
	longtest.Skip(t)
	if runtime.GOOS != "linux" {
		t.Skip("needs Linux's socket diagnostics")
	}
	t.Parallel()
	for _, connection := range []string{"keep-alive", "close"} {
		t.Run(connection, func(t *testing.T) {
			t.Parallel()
			const backlog = 100
			var queued atomic.Int64
			turns := time.NewTicker(200 * time.Millisecond)
			defer turns.Stop()
			server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, req *http.Request) {
				turn := turns.C
				if queued.Add(1); req.URL.Path == "/healthz" {
					turn = nil
				}
				select {
				case <-turn:
				case <-req.Context().Done():
				}
			}))
			defer server.Close()
			r := &poolRun{address: server.Listener.Addr().String(), health: "/healthz", healthTimeout: 2 * time.Second}
			var callers []net.Conn
			for range backlog {
				conn, err := net.Dial("tcp", r.address)
				require.NoError(t, err)
				defer conn.Close()
				_, err = io.WriteString(conn, "GET /report HTTP/1.1\r\nHost: a\r\nConnection: "+connection+"\r\n\r\n")
				require.NoError(t, err)
				callers = append(callers, conn)
			}
			require.Eventually(t, func() bool { return queued.Load() == backlog }, time.Minute, time.Millisecond)
			require.ErrorIs(t, r.checkHealth(t.Context()), errBusy)

			// Callers that give up are no sign of progress.
			turns.Stop()
			defer time.AfterFunc(r.healthTimeout/2, func() {
				for _, conn := range callers {
					conn.Close()
				}
			}).Stop()
			err := r.checkHealth(t.Context())
			require.Error(t, err)
			require.NotErrorIs(t, err, errBusy)
		})
	}
}
