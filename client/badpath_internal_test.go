package client

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/client/internal/failover"
	"trivet/client/internal/h1"
	"trivet/internal/trivetpb"
)

// overBothPaths runs a test with a client of one address, over the fast path and over net/http.
func overBothPaths(t *testing.T, test func(t *testing.T, open func(dial func() net.Conn) *Client)) {
	for name, disabled := range map[string]bool{"fast path": false, "net/http": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				test(t, func(dial func() net.Conn) *Client {
					cfg := Config{Endpoints: []string{"http://a.test"}, DisableDiscovery: true}
					cfg.DialContext = func(context.Context, string, string) (net.Conn, error) { return dial(), nil }
					c, err := Open(t.Context(), cfg)
					require.NoError(t, err)
					if !disabled {
						c.batchConns = h1.NewConns(c.ctx, c.cfg.conns(), c.ownTransport)
					}
					t.Cleanup(func() { c.Close() })
					return c
				})
			})
		})
	}
}

// narrowConn carries 200 kB a second.
type narrowConn struct{ net.Conn }

func (c narrowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:min(len(p), 4096)])
	time.Sleep(time.Duration(n) * 5 * time.Microsecond)
	return n, err
}

func TestSlowRequestIsNotRetriedWhileBytesKeepFlowing(t *testing.T) {
	overBothPaths(t, func(t *testing.T, open func(func() net.Conn) *Client) {
		value := make([]byte, 600_000) // three seconds each way
		body, err := (&trivetpb.BatchResponse{Results: []*trivetpb.Result{{Result: &trivetpb.Result_Get{
			Get: &trivetpb.GetResult{Item: &trivetpb.Item{Key: []byte("k"), Value: value, ModRevision: 1}},
		}}}}).MarshalVT()
		require.NoError(t, err)
		c := open(func() net.Conn {
			near, far := net.Pipe()
			go func() {
				if r, err := http.ReadRequest(bufio.NewReader(narrowConn{far})); err == nil {
					_, _ = io.Copy(io.Discard, r.Body)
					_, _ = fmt.Fprintf(far, "HTTP/1.1 200 OK\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n%s", protobufType, len(body), body)
				}
			}()
			return narrowConn{near}
		})
		a := c.newCall(getCall, false)
		a.key, a.wire = "k", value
		require.Nil(t, c.batchers.reads.do(t.Context(), a))
		require.Nil(t, a.past.Load(), "failed attempts")
	})
}

func TestRetrySkipsConnectionsThatAFirewallHasDropped(t *testing.T) {
	overBothPaths(t, func(t *testing.T, open func(func() net.Conn) *Client) {
		var dials, forgotten, lost atomic.Int32
		c := open(func() net.Conn {
			id := dials.Add(1)
			near, far := net.Pipe()
			go func() {
				for in := bufio.NewReader(far); ; {
					r, err := http.ReadRequest(in)
					if err != nil {
						return
					}
					_, resp := respondToGets(r)
					if time.Sleep(time.Millisecond); id <= forgotten.Load() {
						lost.Add(1)
						continue
					}
					resp.ProtoMajor, resp.ProtoMinor = 1, 1
					_ = resp.Write(far)
				}
			}()
			return near
		})
		var wg sync.WaitGroup
		for i := range 10 { // each bound has its own batch
			wg.Go(func() { _, _ = c.Get(t.Context(), "k", MaxStaleness(time.Second<<i)) })
		}
		wg.Wait()
		require.Greater(t, dials.Load(), int32(5))
		forgotten.Store(dials.Load())
		require.ErrorIs(t, getWithin(c, 5*time.Second), ErrNotFound)
		require.EqualValues(t, 1, lost.Load())
	})
}

func TestCallsSucceedWhenEveryMemberBehindABalancerBecomesSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slowFrom := time.Now().Add(time.Second)
		c := openWithLatency(t, 1, func(*http.Request, int) time.Duration {
			return min(max(time.Since(slowFrom), time.Millisecond), 500*time.Millisecond)
		})
		for _, member := range []string{"n1", "n2"} {
			c.members.Responded(c.members.Order(failover.Write, false)[0], member)
		}
		for time.Since(slowFrom) < 20*time.Second {
			if err := getWithin(c, time.Second); time.Since(slowFrom) > 8*time.Second {
				require.ErrorIs(t, err, ErrNotFound)
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
}

// A lock request gets no response while the lock is held, which says nothing about the member.
func TestLockWaitsDoNotCountAsMemberFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := openOver(t, func(r *http.Request) (*http.Response, error) {
			if r.URL.Path == readyPath {
				_, resp := respondToGets(r)
				return resp, nil
			}
			<-r.Context().Done()
			return nil, r.Context().Err()
		})
		defer c.Close()
		for range 10 {
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			_, err := c.Lock(ctx, "held", LeaveWithConnection())
			cancel()
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.False(t, c.members.Down())
		}
	})
}

func TestUnreachableAdvertisedAddressesDelayOnlyTheFirstCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logged bytes.Buffer
		c, err := Open(t.Context(), Config{
			Endpoints: []string{"http://proxy"}, Logger: slog.New(slog.NewTextHandler(&logged, nil)),
			Transport: roundTripper(func(r *http.Request) (*http.Response, error) {
				if r.URL.Host != "proxy" {
					<-r.Context().Done()
					return nil, r.Context().Err()
				}
				if r.URL.Path == "/v1/cluster" {
					const doc = `{"cluster":"c","leader":"a","members":[{"id":"a","api":"a","healthy":true},{"id":"b","api":"b","healthy":true}]}`
					return &http.Response{StatusCode: 200, Header: http.Header{"Content-Type": {jsonType}}, Body: io.NopCloser(strings.NewReader(doc))}, nil
				}
				_, resp := respondToGets(r)
				return resp, nil
			}),
		})
		require.NoError(t, err)
		offer(10, 2*time.Second, func() { _ = getWithin(c, time.Second) })
		offer(10, time.Minute, func() { assert.ErrorIs(t, getWithin(c, 100*time.Millisecond), ErrNotFound) })
		require.NoError(t, c.Close())
		require.Equal(t, 1, strings.Count(logged.String(), "DisableDiscovery"))
	})
}
