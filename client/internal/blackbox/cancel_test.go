package blackbox

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/pipenet"
	"trivet/trivettest"
)

// held is a fake cluster. It applies requests immediately, but delays the responses to those with held in their
// path until letGo. arrived is signaled for each of them.
type held struct {
	*fake
	url     string
	held    atomic.Pointer[string] // part of a path
	arrived chan struct{}
	letGo   func()
	dial    func(context.Context, string, string) (net.Conn, error) // nil over TCP
}

func serveHeld(t *testing.T) *held {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	return serveHeldOn(t, l)
}

func serveHeldInMemory(t *testing.T) *held {
	l := pipenet.Listen()
	h := serveHeldOn(t, l)
	h.dial = l.DialContext
	return h
}

func serveHeldOn(t *testing.T, l net.Listener) *held {
	free := make(chan struct{})
	h := &held{fake: newFake(), arrived: make(chan struct{}, 10), letGo: sync.OnceFunc(func() { close(free) })}
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		resp := h.respond(r)
		if part := h.held.Load(); part != nil && strings.Contains(r.URL.Path, *part) {
			h.arrived <- struct{}{}
			select {
			case <-free:
			case <-r.Context().Done():
				return
			}
		}
		maps.Copy(w.Header(), resp.Header)
		w.WriteHeader(resp.StatusCode)
		_, _ = io.Copy(w, resp.Body)
	})
	server := &httptest.Server{Listener: l, Config: &http.Server{Handler: handler}}
	server.Start()
	t.Cleanup(server.Close)
	t.Cleanup(h.letGo)
	h.url = server.URL
	return h
}

func (h *held) hold(part string) { h.held.Store(&part) }

// open opens a client with an established session and connection.
func (h *held) open(t *testing.T, cfg client.Config) *client.Client {
	cfg.Endpoints, cfg.DisableDiscovery, cfg.DialContext = []string{h.url}, true, h.dial
	c := open(t, cfg)
	_, err := c.Put(within(t), "warm", nil)
	require.NoError(t, err)
	_, err = c.Get(within(t), "warm")
	require.NoError(t, err)
	return c
}

// timeToSend is a deadline that must not expire before a request is sent, even on a busy machine.
// The fast path needs TCP, so it cannot run in virtual time.
const timeToSend = time.Second

// A call ends with its context. A write that was sent is then unknown, and can be
// resolved.
func TestACallEndsWithItsContext(t *testing.T) {
	cause := errors.New("the user has left")
	for name, end := range map[string]struct {
		virtual bool
		timeout time.Duration
		ctx     func(ctx context.Context, arrived chan struct{}) context.Context
		kinds   []error
	}{
		"canceled": {ctx: func(ctx context.Context, arrived chan struct{}) context.Context {
			ctx, cancel := context.WithCancelCause(ctx)
			go func() { <-arrived; cancel(cause) }()
			return ctx
		}, kinds: []error{context.Canceled, cause}},
		// A deadline of timeToSend would let an attempt time out first.
		"its deadline": {virtual: true, ctx: func(ctx context.Context, _ chan struct{}) context.Context {
			ctx, cancel := context.WithTimeoutCause(ctx, 20*time.Millisecond, cause)
			t.Cleanup(cancel)
			return ctx
		}, kinds: []error{cause}},
		"Config.Timeout": {timeout: timeToSend, ctx: func(ctx context.Context, _ chan struct{}) context.Context {
			return context.WithoutCancel(ctx)
		}, kinds: []error{context.DeadlineExceeded}},
	} {
		check := func(t *testing.T, h *held) {
			c := h.open(t, client.Config{Timeout: end.timeout})
			h.hold("/v1/batch")
			_, err := c.Add(end.ctx(t.Context(), h.arrived), "hits", 1)
			e := requireError(t, err, client.Unknown, end.kinds...)
			require.Contains(t, e.Error(), `add to "hits"`)
			if e.Code == "canceled" {
				require.NotErrorIs(t, err, client.ErrUnavailable)
			}
			h.letGo()
			res, err := c.Resolve(within(t), err)
			require.NoError(t, err)
			require.True(t, res.Applied)
			require.Equal(t, 1, h.applied["hits"])
		}
		t.Run(name, func(t *testing.T) {
			if end.virtual {
				synctest.Test(t, func(t *testing.T) { check(t, serveHeldInMemory(t)) })
			} else {
				check(t, serveHeld(t))
			}
		})
	}
}

// Opening a session continues even if the caller that triggered it cancels. Otherwise a program with short
// deadlines would open one session after another, and never write.
func TestSessionOpensEvenIfItsCallerCancels(t *testing.T) {
	h := serveHeld(t)
	h.hold("/v1/sessions")
	c := open(t, client.Config{Endpoints: []string{h.url}, DisableDiscovery: true})
	ctx, cancel := context.WithCancel(t.Context())
	go func() { <-h.arrived; cancel() }()
	_, err := c.Put(ctx, "k", nil)
	requireError(t, err, client.NotApplied, context.Canceled)
	h.letGo()
	_, err = c.Put(within(t), "k", nil)
	require.NoError(t, err)
	require.EqualValues(t, 1, h.opened)
}

// Close ends a call in flight and waits for it.
func TestCloseFailsInFlightAndLaterCallsWithErrClosed(t *testing.T) {
	h := serveHeld(t)
	c := h.open(t, client.Config{})
	h.hold("/v1/batch")
	done := make(chan error, 1)
	go func() {
		_, err := c.Get(context.Background(), "k")
		done <- err
	}()
	<-h.arrived
	require.NoError(t, c.Close())
	requireError(t, <-done, client.NotApplied, client.ErrClosed)
	_, err := c.Get(context.Background(), "k")
	requireError(t, err, client.NotApplied, client.ErrClosed)
}

func TestStalledQueriesDoNotBlockGetsAndEndWithTheirContext(t *testing.T) {
	const conns, queries = 16, 100
	f, arrived := newFake(), make(chan struct{}, queries)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.Body = io.NopCloser(bytes.NewReader(body)); bytes.Contains(body, []byte("stalled")) {
			arrived <- struct{}{}
			<-r.Context().Done()
		} else if resp := f.respond(r); resp != nil {
			w.Header().Set("Content-Type", resp.Header.Get("Content-Type"))
			w.WriteHeader(resp.StatusCode)
			_, _ = io.Copy(w, resp.Body)
		}
	}))
	t.Cleanup(server.Close)
	c := open(t, client.Config{Endpoints: []string{server.URL}, DisableDiscovery: true, MaxConnsPerNode: conns})
	ctx, cancel := context.WithCancelCause(within(t))
	cause, ended := errors.New("the user has left"), make(chan error, queries)
	for range queries {
		go func() {
			_, err := c.QueryPage(ctx, "stalled", client.Query{})
			ended <- err
		}()
	}
	<-arrived
	_, err := c.Get(within(t), "k")
	require.ErrorIs(t, err, client.ErrNotFound)
	cancel(cause)
	for range queries {
		requireError(t, <-ended, client.NotApplied, context.Canceled, cause)
	}
}

type callersError struct{ error }

func (e callersError) Unwrap() error { return e.error }

// errgroup cancels its context with the first error, which is often that of another call.
func TestCanceledCallDoesNotMatchTheVerdictOfAnotherCall(t *testing.T) {
	calls := map[string]func(context.Context, *client.Client) error{
		"/v1/batch":  func(ctx context.Context, c *client.Client) error { _, err := c.Get(ctx, "warm"); return err },
		"/v1/leases": func(ctx context.Context, c *client.Client) error { _, err := c.LeaseInfo(ctx, 1); return err },
	}
	for path, call := range calls {
		for _, sent := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				cluster := trivettest.Start(t, trivettest.InMemory(), trivettest.Nodes(1))
				c := cluster.Client()
				_, err := c.Put(t.Context(), "warm", nil)
				require.NoError(t, err)
				_, missing := c.Get(t.Context(), "missing")
				_, conflict := c.Put(t.Context(), "warm", nil, client.IfAbsent())
				cause := callersError{errors.Join(missing, conflict, client.ErrUnknown, client.ErrLockLost)}

				ctx, cancel := context.WithCancelCause(t.Context())
				if sent {
					arrived := cluster.Fail(0, trivettest.Delay(time.Second), trivettest.To(path))
					go func() { <-arrived; cancel(cause) }()
				} else {
					cancel(cause)
				}
				err = call(ctx, c)
				requireError(t, err, client.NotApplied, context.Canceled, cause, client.ErrLockLost)
				require.ErrorAs(t, err, new(callersError))
				require.NotErrorIs(t, err, client.ErrNotFound, "%s, sent %v", path, sent)
				require.NotErrorIs(t, err, client.ErrConflict, "%s, sent %v", path, sent)
			})
		}
	}
}
