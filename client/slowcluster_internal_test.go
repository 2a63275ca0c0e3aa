package client

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client/internal/failover"
	"trivet/internal/trivetpb"
)

// These tests check that failover does no harm when no member is better than another.

// behindBalancer makes the client's only node lead to several members.
func behindBalancer(c *Client) *Client {
	for _, member := range []string{"n1", "n2"} {
		c.members.Responded(c.members.Order(failover.Write, false)[0], member)
	}
	return c
}

// serveOverPipe returns a connection to a server. A nil response is never sent.
func serveOverPipe(respond func(*http.Request) *http.Response) net.Conn {
	near, far := net.Pipe()
	go func() {
		for in := bufio.NewReader(far); ; {
			r, err := http.ReadRequest(in)
			if err != nil {
				return
			}
			resp := respond(r)
			if _, _ = io.Copy(io.Discard, r.Body); resp != nil {
				resp.ProtoMajor, resp.ProtoMinor = 1, 1
				_ = resp.Write(far)
			}
		}
	}()
	return near
}

func responseWith(status int, mediaType, body string) *http.Response {
	return &http.Response{
		StatusCode: status, Header: http.Header{"Content-Type": {mediaType}},
		Body: io.NopCloser(strings.NewReader(body)), ContentLength: int64(len(body)),
	}
}

func problemWith(status int, code string) *http.Response {
	return responseWith(status, problemType,
		fmt.Sprintf(`{"status":%d,"code":%q,"outcome":"not_applied","retryable":%t}`, status, code, status >= 500))
}

func TestSlowCountThroughALoadBalancerMeetsItsDeadline(t *testing.T) {
	counted, err := (&trivetpb.BatchResponse{Results: []*trivetpb.Result{{Revision: 1, Result: &trivetpb.Result_Range{Range: &trivetpb.RangeResult{}}}}}).MarshalVT()
	require.NoError(t, err)
	for takes, timeout := range map[time.Duration]time.Duration{500 * time.Millisecond: time.Second, 3500 * time.Millisecond: 10 * time.Second} {
		t.Run(takes.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, err := Open(t.Context(), Config{
					Endpoints: []string{"http://balancer"}, DisableDiscovery: true, Timeout: timeout,
					Transport: roundTripper(func(r *http.Request) (*http.Response, error) {
						if !sleep(r.Context(), takes) {
							return nil, r.Context().Err()
						}
						return responseWith(200, protobufType, string(counted)), nil
					}),
				})
				require.NoError(t, err)
				defer c.Close()
				c.members.Observe(c.members.Order(failover.Write, false)[0], failover.ConfirmedRead, time.Millisecond)
				_, err = behindBalancer(c).Count(t.Context(), Prefix("a"))
				require.NoError(t, err)
			})
		})
	}
}

func TestTheFirstCallThroughADistantBalancerSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := openWithLatency(t, 1, func(*http.Request, int) time.Duration { return 300 * time.Millisecond })
		require.ErrorIs(t, getWithin(behindBalancer(c), 500*time.Millisecond), ErrNotFound)
	})
}

func TestALongPollSurvivesABalancerThatDropsHealthChecks(t *testing.T) {
	overBothPaths(t, func(t *testing.T, open func(func() net.Conn) *Client) {
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		var told time.Duration
		c := behindBalancer(open(func() net.Conn {
			return serveOverPipe(func(r *http.Request) *http.Response {
				if r.URL.Path == readyPath {
					return nil
				}
				told, _ = time.ParseDuration(r.URL.Query().Get("timeout"))
				return responseWith(200, jsonType, "{}")
			})
		}))
		require.NoError(t, c.do(ctx, &request{method: http.MethodGet, path: "/v1/wait", checkInterval: time.Second, decode: func(*response) error { return nil }}))
		require.Less(t, told, timeLeft(ctx), "the member must respond before the caller gives up")
	})
}

func TestFailingClusterCausesFewReconnectsAndDiscoveryRequests(t *testing.T) {
	for code, status := range map[string]int{"timeout": 504, "no_leader": 503} {
		t.Run(code, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var dials, discoveries atomic.Int32
				respond := func(r *http.Request) *http.Response {
					if r.URL.Path == "/v1/cluster" {
						discoveries.Add(1)
						return responseWith(200, jsonType, `{"cluster":"c","leader":"a","members":[{"id":"a","api":"a","healthy":true},{"id":"b","api":"b","healthy":true}]}`)
					}
					time.Sleep(90 * time.Millisecond)
					return problemWith(status, code)
				}
				c, err := Open(t.Context(), Config{Endpoints: []string{"http://a"}, DialContext: func(context.Context, string, string) (net.Conn, error) {
					dials.Add(1)
					return serveOverPipe(respond), nil
				}})
				require.NoError(t, err)
				for range 200 {
					require.Error(t, getWithin(c, 100*time.Millisecond))
				}
				require.NoError(t, c.Close())
				time.Sleep(time.Second)
				if dials.Load() > 15 || discoveries.Load() > 40 {
					t.Errorf("%d connections and %d discoveries in 20 seconds", dials.Load(), discoveries.Load())
				}
			})
		})
	}
}

func TestBatchedGetsMeetTheirDeadlinesAfterAUniformLatencyRise(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slowFrom := time.Now().Add(time.Second)
		c := openWithLatency(t, 1, func(*http.Request, int) time.Duration {
			if time.Now().Before(slowFrom) {
				return time.Millisecond
			}
			return 450 * time.Millisecond
		})
		var failed atomic.Int32
		offer(1000, 16*time.Second, func() {
			if !errors.Is(getWithin(c, time.Second), ErrNotFound) && time.Since(slowFrom) > 10*time.Second {
				failed.Add(1)
			}
		})
		require.Zero(t, failed.Load())
	})
}

func TestClientSendsSmallerRequestsAfterATooLargeError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var refused atomic.Int32
		c := openOver(t, func(r *http.Request) (*http.Response, error) {
			if time.Sleep(10 * time.Millisecond); r.ContentLength > 32<<10 {
				refused.Add(1)
				return problemWith(413, "too_large"), nil
			}
			_, resp := respondToGets(r)
			return resp, nil
		})
		defer c.Close()
		offer(10_000, 300*time.Millisecond, func() { _, _ = c.Get(t.Context(), strings.Repeat("k", 1000)) })
		require.Less(t, refused.Load(), int32(10))
	})
}

func TestBackloggedClientSendsJobCallsBeforeNewerWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		br := openWithLatency(t, 1, nil).batchers.writes
		var calls []*call
		for _, kind := range []callKind{putCall, jobCall, receiveCall, putCall, putCall, putCall} {
			calls = append(calls, &call{kind: kind, wire: []byte{0}, deadline: time.Now().Add(3 * time.Second)})
		}
		br.queue, br.waiting, br.window, br.senders = append(br.queue, calls...), len(calls), 3, 1
		time.Sleep(2 * time.Second)
		taken := br.take(nil).calls
		for i, want := range []int{1, 2, 5} {
			require.True(t, taken[i] == calls[want], "call %d of the batch", i)
		}
		require.True(t, br.queue[0] == calls[0], "the oldest call is still first")
	})
}

func TestAllPoolInstancesGetRequestsSoonAfterAllOfThemFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ts targets
		for range 4 {
			in := new(target)
			in.Weight = 1
			ts.all = append(ts.all, in)
		}
		send := func(seconds int, failed bool) (instances int) {
			used := map[*target]bool{}
			for range 100 * seconds {
				to := ts.pick()
				to.record(failed)
				used[to] = true
				time.Sleep(10 * time.Millisecond)
			}
			return len(used)
		}
		send(40, true)
		require.Equal(t, 4, send(3, false))
	})
}
