package client

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// A call that is withdrawn while its batch waits for a connection is not sent. The other calls go out at once, as if nothing had failed.
func TestBatchOmitsACallCanceledWhileConnecting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := Open(t.Context(), Config{Endpoints: []string{"http://a.test"}, DisableDiscovery: true})
		require.NoError(t, err)
		defer func() { require.NoError(t, c.Close()) }()
		connected, arrived := make(chan struct{}), make(chan int, 10)
		c.batchConns.Dial = func(context.Context, string, string) (net.Conn, error) {
			<-connected
			return pipeToNode(func(calls int) bool { arrived <- calls; return true }), nil
		}
		br := c.batchers.reads
		br.senders = batchesPerNode // so that both calls wait, and share a batch
		ctx, withdraw := context.WithCancel(t.Context())
		ended := make(chan error, 2)
		for _, ctx := range []context.Context{ctx, t.Context()} {
			go func() {
				_, err := c.Get(ctx, "k")
				ended <- err
			}()
		}
		synctest.Wait()
		br.mu.Lock()
		br.senders = 0
		br.mu.Unlock()
		br.dispatch()
		synctest.Wait()

		began := time.Now()
		withdraw()
		require.ErrorIs(t, <-ended, context.Canceled)
		close(connected)
		require.ErrorIs(t, <-ended, ErrNotFound)
		require.Equal(t, 1, <-arrived)
		require.Empty(t, arrived)
		require.Zero(t, time.Since(began), "it has paused as after a failure")
	})
}

// pipeToNode returns a connection to an empty member. arrived is called with the number of gets in each
// request, and reports whether to respond.
func pipeToNode(arrived func(calls int) bool) net.Conn {
	conn, other := net.Pipe()
	go func() {
		for r := bufio.NewReader(other); ; {
			req, err := http.ReadRequest(r)
			if err != nil {
				return
			}
			if calls, resp := respondToGets(req); arrived(calls) {
				_ = resp.Write(other)
			}
		}
	}()
	return conn
}

func TestACallWithoutDeadlineEndsAtTheTimeout(t *testing.T) {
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

func TestDisableFastPathSendsBatchesThroughNetHTTP(t *testing.T) {
	for _, disabled := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c, err := Open(t.Context(), Config{Endpoints: []string{"http://a.test"}, DisableDiscovery: true, DisableFastPath: disabled})
			require.NoError(t, err)
			defer func() { require.NoError(t, c.Close()) }()
			viaNetHTTP := make(chan bool, 1)
			dial := func(netHTTP bool) func(context.Context, string, string) (net.Conn, error) {
				return func(context.Context, string, string) (net.Conn, error) {
					return pipeToNode(func(int) bool { viaNetHTTP <- netHTTP; return true }), nil
				}
			}
			c.ownTransport.DialContext = dial(true)
			if c.batchConns != nil {
				c.batchConns.Dial = dial(false)
			}
			_, err = c.Get(t.Context(), "k")
			require.ErrorIs(t, err, ErrNotFound)
			require.Equal(t, disabled, <-viaNetHTTP)
		})
	}
}

// If dialing ended with the query, no query with such a short deadline would ever get a connection.
func TestQueriesRecoverIfConnectingOutlastsTheirDeadline(t *testing.T) {
	const deadline, response = 100 * time.Millisecond, 20 * time.Millisecond
	for _, tc := range []struct {
		connecting time.Duration
		netHTTP    bool
	}{{deadline * 3 / 2, true}, {deadline * 3 / 2, false}, {deadline - response/2, false}} {
		t.Run(fmt.Sprintf("%+v", tc), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, err := Open(t.Context(), Config{Endpoints: []string{"http://a.test"}, DisableDiscovery: true, DisableFastPath: tc.netHTTP})
				require.NoError(t, err)
				defer func() { require.NoError(t, c.Close()) }()
				dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
					select {
					case <-time.After(tc.connecting):
						return pipeToEmptyIndex(response), nil
					case <-ctx.Done():
						return nil, ctx.Err()
					}
				}
				if c.ownTransport.DialContext = dial; c.batchConns != nil {
					c.batchConns.Dial = dial
				}
				c.healthTransport.DialContext = dial
				query := func(concurrent int) error {
					defer time.Sleep(2 * deadline)
					ctx, cancel := context.WithTimeout(t.Context(), deadline)
					defer cancel()
					errs := make([]error, concurrent)
					var wg sync.WaitGroup
					for i := range errs {
						wg.Go(func() { _, errs[i] = c.QueryPage(ctx, "index", Query{}) })
					}
					wg.Wait()
					return errors.Join(errs...)
				}
				require.ErrorIs(t, query(1), context.DeadlineExceeded)
				require.NoError(t, query(1))
				_ = query(3) // two of them find no connection
				require.NoError(t, query(3))
			})
		})
	}
}

// pipeToEmptyIndex returns a connection to a node that responds to each query with an empty page.
func pipeToEmptyIndex(after time.Duration) net.Conn {
	conn, other := net.Pipe()
	go func() {
		for r := bufio.NewReader(other); ; {
			req, err := http.ReadRequest(r)
			if err != nil {
				return
			}
			var batch trivetpb.BatchRequest
			body, _ := io.ReadAll(req.Body)
			_ = batch.UnmarshalVT(body)
			empty := &trivetpb.Result{Revision: 1, Result: &trivetpb.Result_Page{Page: &trivetpb.RangePage{Revision: 1}}}
			page, _ := (&trivetpb.BatchResponse{Results: slices.Repeat([]*trivetpb.Result{empty}, len(batch.Ops))}).MarshalVT()
			time.Sleep(after)
			_, _ = fmt.Fprintf(other, "HTTP/1.1 200 OK\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n%s", protobufType, len(page), page)
		}
	}()
	return conn
}
