package listen

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// checking reports whether the watch is reading from the connection.
func (w *disconnectWatch) checking() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.reading && len(w.checkDone) == 0
}

// gated returns a Config whose handler sends its context to entered, waits for leave, and responds with the path.
func gated() (cfg Config, entered chan context.Context, leave chan struct{}) {
	entered, leave = make(chan context.Context, 16), make(chan struct{})
	return respondWith(func(r *http.Request) string {
		entered <- r.Context()
		<-leave
		if err := r.Context().Err(); err != nil {
			return err.Error()
		}
		return r.URL.Path
	}), entered, leave
}

func TestDisconnectCheckLosesNoBytesOfAPipelinedRequest(t *testing.T) {
	cfg, entered, leave := gated()
	c, s := connect(t, cfg, head("GET", "/v1/kv/a"))
	<-entered
	eventually(t, s.disconnect.checking)
	c.send(head("GET", "/v1/kv/b"))
	eventually(t, func() bool { return !s.disconnect.checking() })
	leave <- struct{}{}
	require.Equal(t, "/v1/kv/a", c.receive())
	<-entered
	eventually(t, s.disconnect.checking)
	close(leave)
	require.Equal(t, "/v1/kv/b", c.receive())
	for range 3 {
		require.Equal(t, "/v1/kv/c", c.get("/v1/kv/c"))
	}
	require.Equal(t, 1, s.srv.OnFastPath())
}

// The wait for the next request reads from the same connection.
func TestNoDisconnectCheckBetweenRequests(t *testing.T) {
	c, s := connect(t, respondWith(func(r *http.Request) string {
		if r.URL.RawQuery == "unread" {
			return ""
		}
		return readBody(r)
	}), "")
	long := strings.Repeat("a", 2*fastBufferBytes)
	for _, request := range []string{withBody("PUT", "/v1/kv/a?unread", long), withBody("PUT", "/v1/kv/a", long), head("GET", "/v1/kv/a")} {
		c.send(request)
		c.receive()
		eventually(t, s.idle)
		require.False(t, s.disconnect.timerSet, request[:20])
	}
}

func TestHalfCloseAfterPipelinedRequestsIsNotTreatedAsADisconnect(t *testing.T) {
	cfg, entered, leave := gated()
	defer close(leave)
	c, s := connect(t, cfg, head("GET", "/v1/kv/a")+head("GET", "/v1/kv/b"))
	require.NoError(t, c.CloseWrite())
	<-entered
	require.False(t, s.disconnect.checking())
	require.Nil(t, s.disconnect.timer)
	leave <- struct{}{}
	require.Equal(t, "/v1/kv/a", c.receive())
}

func TestDisconnectCheckOutlastsTheReadDeadline(t *testing.T) {
	cfg, entered, leave := gated()
	defer close(leave)
	cfg.HeaderTimeout, cfg.IdleTimeout = time.Second, time.Second // the request must be read within this time
	c, s := connect(t, cfg, head("GET", "/v1/kv/a"))
	ctx := <-entered
	eventually(t, s.disconnect.checking)
	expired := time.Now().Add(cfg.HeaderTimeout)
	eventually(t, func() bool { return time.Now().After(expired) })
	require.True(t, s.disconnect.checking())
	require.NoError(t, c.Close())
	<-ctx.Done()
	require.ErrorIs(t, ctx.Err(), context.Canceled)
}
