package client

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// untilIdle waits until the batcher has no sender: the sender of the last batch must first find out
// that no call waits.
func untilIdle(t *testing.T, br *batcher) {
	require.Eventually(t, func() bool {
		br.mu.Lock()
		defer br.mu.Unlock()
		return br.senders == 0
	}, time.Minute, time.Millisecond)
}

// pipeToNode returns a connection to a node without keys. arrived is told how many gets each request has, and says whether to answer it.
func pipeToNode(arrived func(calls int) bool) net.Conn {
	conn, other := net.Pipe()
	go func() {
		for r := bufio.NewReader(other); ; {
			req, err := http.ReadRequest(r)
			if err != nil {
				return
			}
			if calls, resp := answerGets(req); arrived(calls) {
				_ = resp.Write(other)
			}
		}
	}()
	return conn
}

// A single call is sent by its caller. A call that comes while that is in flight is sent by a
// sender goroutine.
func TestASingleCallIsSentByItsCaller(t *testing.T) {
	arrived, answers := make(chan struct{}, 10), make(chan struct{})
	var hold atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, resp := answerGets(r)
		if hold.Load() {
			arrived <- struct{}{}
			<-answers
		}
		w.Header().Set("Content-Type", protobufType)
		body := make([]byte, resp.ContentLength)
		_, _ = resp.Body.Read(body)
		_, _ = w.Write(body)
	}))
	defer server.Close()
	letGo := sync.OnceFunc(func() { close(answers) })
	defer letGo()
	c, err := Open(t.Context(), Config{Endpoints: []string{server.URL}, DisableDiscovery: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	_, err = c.Get(t.Context(), "k") // the first call goes to a sender goroutine
	require.ErrorIs(t, err, ErrNotFound)
	untilIdle(t, c.batchers.reads)
	c.batchConns.CloseIdle()
	hold.Store(true)
	// Calls that are in flight at the same time need a connection each.
	dial, stacks := c.batchConns.Dial, make(chan string, 10)
	c.batchConns.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		stacks <- string(debug.Stack())
		return dial(ctx, network, address)
	}
	done := make(chan error, 3)
	get := func() {
		_, err := c.Get(t.Context(), "k")
		done <- err
	}
	const caller, sender = "(*Client).Get(", "(*Client).sender("
	go get()
	<-arrived
	stack := <-stacks
	require.Contains(t, stack, caller)
	require.NotContains(t, stack, sender)

	go get() // beside the first
	<-arrived
	stack = <-stacks
	require.Contains(t, stack, sender)
	require.NotContains(t, stack, caller)

	go get() // and one that waits for either
	require.Eventually(t, func() bool {
		c.batchers.reads.mu.Lock()
		defer c.batchers.reads.mu.Unlock()
		return c.batchers.reads.waiting == 1
	}, time.Minute, time.Millisecond)
	letGo()
	for range 3 {
		require.ErrorIs(t, <-done, ErrNotFound)
	}
}

// If a caller sends its own call, and the call has no deadline, it takes exactly Config.Timeout.
func TestAnInlineCallEndsAtTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 500 * time.Millisecond
		c, err := Open(t.Context(), Config{Endpoints: []string{"http://a.test"}, DisableDiscovery: true, Timeout: timeout})
		require.NoError(t, err)
		defer func() { require.NoError(t, c.Close()) }()
		var hangs atomic.Bool
		c.batchConns.Dial = func(context.Context, string, string) (net.Conn, error) {
			return pipeToNode(func(int) bool { return !hangs.Load() }), nil
		}
		_, err = c.Get(context.Background(), "k")
		require.ErrorIs(t, err, ErrNotFound)
		synctest.Wait()
		hangs.Store(true)
		began := time.Now()
		_, err = c.Get(context.Background(), "k")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, timeout, time.Since(began))
	})
}

// The more inline calls are canceled, the fewer calls are sent inline.
func TestCanceledCallsMakeInlineCallsRarer(t *testing.T) {
	n := newBatcher(nil, false, freshness{}).inline
	carried := &batch{answered: true}
	untilAlone := func() (batches int) {
		for ; n.wait > 0; batches++ {
			n.record(carried)
		}
		return batches
	}
	require.Equal(t, 1, untilAlone(), "the first")
	for _, want := range []int{1, 3, 7, 15, 31, 63, 63} {
		n.record(&batch{inline: true, canceled: true})
		require.Equal(t, want, untilAlone())
	}
	n.record(&batch{inline: true, answered: true})
	require.Zero(t, untilAlone())
	n.record(&batch{inline: true, canceled: true})
	require.Equal(t, 63, untilAlone(), "one that was answered in time says little")
	for range 6 {
		n.record(&batch{inline: true, answered: true})
	}
	n.record(&batch{inline: true, canceled: true})
	require.Equal(t, 1, untilAlone())

	n.record(&batch{}) // a failed one
	n.record(&batch{})
	require.Equal(t, 1, untilAlone())
}

// A call after Close leaves no alarm behind.
func TestCallsAfterCloseLeaveNoAlarm(t *testing.T) {
	c, err := Open(t.Context(), Config{Endpoints: []string{"http://a.test"}, DisableDiscovery: true, Transport: http.NewFileTransport(nil)})
	require.NoError(t, err)
	require.NoError(t, c.Close())
	_, err = c.Get(context.Background(), "k")
	require.ErrorIs(t, err, ErrClosed)
	c.alarms.mu.Lock()
	defer c.alarms.mu.Unlock()
	require.Empty(t, c.alarms.list)
}
