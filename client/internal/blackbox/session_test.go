package blackbox

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/trivetpb"
)

var errCut = errors.New("the connection was cut")

// over returns a script for the fake cluster. spoil gets each batch and its response, and may drop the
// response.
func over(f *fake, spoil func(r *http.Request, nth int, respond func() *http.Response) (*http.Response, error)) *script {
	return &script{sessions: true, respond: func(r *http.Request, nth int) (*http.Response, error) {
		if spoil != nil && r.URL.Path == "/v1/batch" {
			return spoil(r, nth, func() *http.Response { return f.respond(r) })
		}
		return f.respond(r), nil
	}}
}

// After a lost response, a write is retried with the same seq. Every kind of write is applied once and returns
// its original result.
func TestWriteWithALostResponseIsAppliedOnce(t *testing.T) {
	for name, write := range map[string]func(context.Context, *client.Client) error{
		"put":    func(ctx context.Context, c *client.Client) error { _, err := c.Put(ctx, "x", []byte("v")); return err },
		"delete": func(ctx context.Context, c *client.Client) error { _, err := c.Delete(ctx, "x"); return err },
		"add": func(ctx context.Context, c *client.Client) error {
			sum, err := c.Add(ctx, "x", 3)
			if sum != 3 {
				return fmt.Errorf("the sum is %d", sum)
			}
			return err
		},
		"txn": func(ctx context.Context, c *client.Client) error {
			_, err := c.Txn().Then(client.OpPut("x", nil)).Commit(ctx)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, lost := newFake(), 0
				s := over(f, func(r *http.Request, _ int, respond func() *http.Response) (*http.Response, error) {
					resp := respond()
					if lost++; lost <= 5 {
						if lost%2 == 0 { // a member that hangs after applying the write
							<-r.Context().Done()
						}
						return nil, errCut
					}
					return resp, nil
				})
				c := s.open(t, "n1", "n2", "n3")
				defer c.Close()
				require.NoError(t, write(t.Context(), c))
				require.Equal(t, 6, lost)
				require.Equal(t, map[string]int{"x": 1}, f.applied)
			})
		})
	}
}

// hold returns a script whose first n requests hang until the channel is closed.
func hold(f *fake, n int) (*script, chan struct{}) {
	letGo := make(chan struct{})
	var mu sync.Mutex
	return over(f, func(r *http.Request, _ int, respond func() *http.Response) (*http.Response, error) {
		mu.Lock()
		n--
		held := n >= 0
		mu.Unlock()
		if held {
			select {
			case <-letGo:
			case <-r.Context().Done():
				return nil, r.Context().Err()
			}
		}
		return respond(), nil
	}), letGo
}

// A write that stays unknown uses up the window of its session. New writes then get a new session,
// so that none waits, and the unknown write can still be resolved.
func TestWriteOfUnknownOutcomeDoesNotDelayOtherWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, cut := newFake(), true
		s := over(f, func(_ *http.Request, _ int, respond func() *http.Response) (*http.Response, error) {
			if cut {
				respond()
				return nil, errCut
			}
			return respond(), nil
		})
		c := s.open(t, "n1")
		defer c.Close()
		short, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, unknown := c.Add(short, "x", 1)
		requireError(t, unknown, client.Unknown)
		synctest.Sleep(time.Second) // its batch has ended
		cut = false
		var wg sync.WaitGroup
		for range 100 {
			wg.Go(func() {
				for range 200 {
					_, err := c.Add(t.Context(), "n", 1)
					require.NoError(t, err)
				}
			})
		}
		wg.Wait()
		require.EqualValues(t, 20_000, f.sums["n"])
		require.Len(t, f.sessions, 2)
		require.Less(t, f.maxAhead, uint64(1<<15))
		res, err := c.Resolve(t.Context(), unknown)
		require.NoError(t, err)
		require.True(t, res.Applied)
	})
}

// The cluster may forget the session while the process is suspended. Writes that were in flight
// then fail, and new ones succeed.
func TestNewWritesSurviveAnExpiredSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake()
		c := over(f, nil).open(t, "n1", "n2")
		defer c.Close()
		put := func() error { _, err := c.Put(t.Context(), "k", nil); return err }
		require.NoError(t, put())
		f.expire()
		err := put()
		requireError(t, err, client.Unknown, client.ErrSessionExpired)
		_, rerr := c.Resolve(t.Context(), err)
		requireError(t, rerr, client.Unknown, client.ErrSessionExpired)
		require.NoError(t, put())
		require.EqualValues(t, 2, f.opened)
		require.Equal(t, 2, f.applied["k"])
	})
}

// An unused session is closed, and a new one is opened on demand. A session with a write of unknown outcome is
// renewed for as long as that outcome can be resolved.
func TestIdleSessionIsClosedUnlessAWriteCanStillBeResolved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, cut, kept := newFake(), false, 0
		s := over(f, func(_ *http.Request, _ int, respond func() *http.Response) (*http.Response, error) {
			if cut {
				return nil, errCut
			}
			return respond(), nil
		})
		inner := s.respond
		s.respond = func(r *http.Request, nth int) (*http.Response, error) {
			if strings.HasPrefix(r.URL.Path, "/v1/sessions/") && r.Method == http.MethodPut {
				kept++
			}
			return inner(r, nth)
		}
		c := s.open(t, "n1")
		put := func(ctx context.Context) error { _, err := c.Put(ctx, "k", nil); return err }
		require.NoError(t, put(t.Context()))
		synctest.Sleep(2 * time.Minute)
		require.Equal(t, 1, f.closed)
		require.Zero(t, kept)
		require.NoError(t, put(t.Context()))
		require.EqualValues(t, 2, f.opened)

		cut = true
		short, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		err := put(short)
		requireError(t, err, client.Unknown)
		cut = false
		synctest.Sleep(9 * time.Minute)
		require.Greater(t, kept, 9)
		res, rerr := c.Resolve(t.Context(), err)
		require.NoError(t, rerr)
		require.False(t, res.Applied)

		cut = true
		short, cancel = context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		err = put(short)
		requireError(t, err, client.Unknown)
		cut = false
		synctest.Sleep(12 * time.Minute)
		_, rerr = c.Resolve(t.Context(), err)
		requireError(t, rerr, client.Unknown, client.ErrSessionExpired)
		require.NoError(t, put(t.Context()))
		require.NoError(t, c.Close())
		require.EqualValues(t, f.opened, f.closed)
	})
}

// If the cluster has no room for a session, writes go without one: they are applied, and repeated
// only if they were certainly not applied.
func TestWritesProceedWithoutASessionIfTheClusterHasNoRoomForOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, cut := newFake(), false
		s := over(f, func(_ *http.Request, _ int, respond func() *http.Response) (*http.Response, error) {
			if cut {
				return nil, errCut
			}
			return respond(), nil
		})
		inner := s.respond
		s.respond = func(r *http.Request, nth int) (*http.Response, error) {
			if r.URL.Path == "/v1/sessions" {
				return refusal(r, 429, "overloaded", "1")
			}
			return inner(r, nth)
		}
		c := s.open(t, "n1", "n2")
		defer c.Close()
		_, err := c.Put(t.Context(), "k", nil)
		require.NoError(t, err)
		cut = true
		asked := s.count()
		_, err = c.Put(t.Context(), "k", nil)
		requireError(t, err, client.Unknown, errCut)
		require.Equal(t, asked+1, s.count())
		_, rerr := c.Resolve(t.Context(), err)
		requireError(t, rerr, client.NotApplied, client.ErrBadRequest)
	})
}

// If opening a session fails, its unknown outcome is not that of the write, which was not sent. Nor
// do later writes go without a session because of that.
func TestWriteIsReportedNotAppliedIfOpeningItsSessionFails(t *testing.T) {
	for _, tt := range []struct {
		name    string
		respond func(*http.Request) (*http.Response, error)
	}{
		{"the answer is lost", func(*http.Request) (*http.Response, error) { return nil, errCut }},
		{"504", func(r *http.Request) (*http.Response, error) { return refusal(r, 504, "timeout", "") }},
		{"503", func(r *http.Request) (*http.Response, error) { return refusal(r, 503, "no_leader", "") }},
		{"500", func(r *http.Request) (*http.Response, error) {
			return response(r, 500, "application/problem+json", `{"code":"internal","outcome":"unknown","detail":"it failed"}`), nil
		}},
	} {
		for _, alone := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, alone %v", tt.name, alone), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := newFake()
					var good atomic.Bool
					s := over(f, nil)
					inner := s.respond
					s.respond = func(r *http.Request, nth int) (*http.Response, error) {
						if !good.Load() && r.URL.Path == "/v1/sessions" {
							return tt.respond(r)
						}
						return inner(r, nth)
					}
					c := s.open(t, "n1", "n2")
					defer c.Close()
					ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
					defer cancel()
					var err error
					if alone {
						_, err = c.LeaseGrant(ctx, time.Minute)
					} else {
						_, err = c.Add(ctx, "n", 1)
					}
					requireError(t, err, client.NotApplied, client.ErrUnavailable)
					time.Sleep(time.Second) // virtual time, in which the attempt to open a session ends
					good.Store(true)
					for range 3 {
						_, err = c.Add(t.Context(), "n", 1)
						require.NoError(t, err)
					}
					require.EqualValues(t, 1, f.opened)
					require.Equal(t, 3, f.applied["n"])
				})
			})
		}
	}
}

// A write in a request of its own has its seq in a header, and is repeated with the same one.
func TestWriteOutsideABatchIsRetriedWithTheSameSequenceNumber(t *testing.T) {
	large := make([]byte, 1<<20+1)
	for name, tt := range map[string]struct {
		do   func(ctx context.Context, c *client.Client) error
		body string
	}{
		"large put": {func(ctx context.Context, c *client.Client) error { _, err := c.Put(ctx, "k", large); return err }, putBody},
		"grant": {func(ctx context.Context, c *client.Client) error {
			_, err := c.LeaseGrant(ctx, time.Minute)
			return err
		}, `{"lease":7,"ttl":"1m0s"}`},
		"revoke": {func(ctx context.Context, c *client.Client) error {
			_, err := c.LeaseRevoke(ctx, 7)
			return err
		}, `{"revision":7,"deleted":0}`},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var identities []string
				cut := true
				s := &script{respond: func(r *http.Request, nth int) (*http.Response, error) {
					if id := r.Header.Get("Trivet-Session"); id != "" {
						identities = append(identities, id)
					}
					if cut && nth%3 != 0 {
						return nil, errCut
					}
					return response(r, 200, "application/json", tt.body), nil
				}}
				c := s.open(t, "n1", "n2")
				defer c.Close()
				require.NoError(t, tt.do(t.Context(), c))
				require.NoError(t, tt.do(t.Context(), c))
				require.Equal(t, []string{
					"1;seq=1;ack=0", "1;seq=1;ack=0", "1;seq=1;ack=0", "1;seq=2;ack=1", "1;seq=2;ack=1", "1;seq=2;ack=1",
				}, identities)
				s.now(func(*http.Request, int) (*http.Response, error) { return nil, errCut })
				short, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				err := tt.do(short, c)
				requireError(t, err, client.Unknown, context.DeadlineExceeded)

				// Resolve's probe has the same seq.
				var req *trivetpb.BatchRequest
				s.now(func(r *http.Request, _ int) (*http.Response, error) { req = batchOf(r); return done(r) })
				res, err := c.Resolve(t.Context(), err)
				require.NoError(t, err)
				require.False(t, res.Applied)
				require.EqualValues(t, 3, req.Ops[0].Seq)
				require.EqualValues(t, 2, req.Ack)
			})
		})
	}
}

// Close does not wait for a cluster that is gone.
func TestCloseDoesNotWaitForAnUnreachableCluster(t *testing.T) {
	for name, tt := range map[string]struct {
		gone func(r *http.Request) (*http.Response, error)
		call bool // a call has failed before
		most time.Duration
	}{
		"all refuse": {gone: func(*http.Request) (*http.Response, error) {
			return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
		}},
		"all hang":              {most: 500 * time.Millisecond, gone: hangs},
		"all hang, as is known": {call: true, most: 50 * time.Millisecond, gone: hangs},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := over(newFake(), nil)
				c := s.open(t, "n1", "n2")
				_, err := c.Put(t.Context(), "k", nil)
				require.NoError(t, err)
				s.now(func(r *http.Request, _ int) (*http.Response, error) { return tt.gone(r) })
				if tt.call {
					_, err := c.Get(t.Context(), "k")
					requireError(t, err, client.NotApplied, context.DeadlineExceeded)
				}
				began := time.Now()
				require.NoError(t, c.Close())
				require.Equal(t, tt.most, time.Since(began))
			})
		})
	}
}

func hangs(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}
