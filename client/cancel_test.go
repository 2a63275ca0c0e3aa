package client_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
)

// held is a fake cluster over TCP. It carries out requests at once, but holds back the answers to
// those with held in their path until letGo. arrived gets a value for each of these.
type held struct {
	*fake
	url     string
	held    atomic.Pointer[string] // part of a path
	arrived chan struct{}
	letGo   func()
}

func serveHeld(t *testing.T) *held {
	free := make(chan struct{})
	h := &held{fake: newFake(), arrived: make(chan struct{}, 10), letGo: sync.OnceFunc(func() { close(free) })}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		resp := h.answer(r)
		if part := h.held.Load(); part != nil && strings.Contains(r.URL.Path, *part) {
			h.arrived <- struct{}{}
			select {
			case <-free:
			case <-r.Context().Done():
				return
			}
		}
		for name, values := range resp.Header {
			w.Header()[name] = values
		}
		w.WriteHeader(resp.StatusCode)
		_, _ = io.Copy(w, resp.Body)
	}))
	t.Cleanup(server.Close)
	t.Cleanup(h.letGo)
	h.url = server.URL
	return h
}

func (h *held) hold(part string) { h.held.Store(&part) }

// open opens a client with an established session and connection.
func (h *held) open(t *testing.T, cfg client.Config) *client.Client {
	cfg.Endpoints, cfg.DisableDiscovery = []string{h.url}, true
	c := open(t, cfg)
	_, err := c.Put(within(t), "warm", nil)
	require.NoError(t, err)
	_, err = c.Get(within(t), "warm")
	require.NoError(t, err)
	return c
}

// A call ends with its context. A write that was sent is then unknown, and can be
// resolved.
func TestACallEndsWithItsContext(t *testing.T) {
	cause := errors.New("the user has left")
	for name, end := range map[string]struct {
		timeout time.Duration
		ctx     func(ctx context.Context, arrived chan struct{}) context.Context
		kinds   []error
	}{
		"canceled": {ctx: func(ctx context.Context, arrived chan struct{}) context.Context {
			ctx, cancel := context.WithCancelCause(ctx)
			go func() { <-arrived; cancel(cause) }()
			return ctx
		}, kinds: []error{context.Canceled, cause}},
		"its deadline": {ctx: func(ctx context.Context, _ chan struct{}) context.Context {
			ctx, cancel := context.WithTimeoutCause(ctx, 20*time.Millisecond, cause)
			t.Cleanup(cancel)
			return ctx
		}, kinds: []error{cause}},
		"Config.Timeout": {timeout: 300 * time.Millisecond, ctx: func(ctx context.Context, _ chan struct{}) context.Context {
			return context.WithoutCancel(ctx)
		}, kinds: []error{context.DeadlineExceeded}},
	} {
		t.Run(name, func(t *testing.T) {
			h := serveHeld(t)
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
		})
	}
}

// A caller that gives up while the client's session is being opened does not stop that. Otherwise a
// program with short deadlines would open one session after the other, and never write.
func TestASessionIsOpenedThoughItsCallerGivesUp(t *testing.T) {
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
func TestCloseEndsACall(t *testing.T) {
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

// Queries share the connections of batches, but cannot take them all.
func TestStalledQueriesLeaveRoomAndEndWithTheirContext(t *testing.T) {
	const conns, queries, admitted = 16, 20, 16/2 + 16/8
	f, arrived := newFake(), make(chan struct{}, queries)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/query") {
			_, _ = io.Copy(io.Discard, r.Body)
			arrived <- struct{}{}
			<-r.Context().Done()
		} else if resp := f.answer(r); resp != nil {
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
			_, err := c.QueryPage(ctx, "index", client.Query{})
			ended <- err
		}()
	}
	for range admitted {
		select {
		case <-arrived:
		case <-ctx.Done():
			t.Fatal("the queries did not use the connections of batches")
		}
	}
	_, err := c.Get(within(t), "k")
	require.ErrorIs(t, err, client.ErrNotFound)
	require.Empty(t, arrived)
	cancel(cause)
	for range queries {
		requireError(t, <-ended, client.NotApplied, context.Canceled, cause)
	}
}
