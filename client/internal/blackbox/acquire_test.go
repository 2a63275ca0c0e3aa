package blackbox

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
	"trivet/trivettest"
)

// lockScript serves and records the requests for one lock.
type lockScript struct {
	script
	mu   sync.Mutex
	asks []lockAsk
	// acquire handles a POST. All other requests succeed.
	acquire func(r *http.Request, nth int) (*http.Response, error)
}

type lockAsk struct {
	method, host, key, wait string
	at                      time.Time
}

const lockBody = `{"name":"l","token":42,"lease":7,"owner":"me","ttl":"10s"}`

func newLockScript(acquire func(r *http.Request, nth int) (*http.Response, error)) *lockScript {
	s := &lockScript{acquire: acquire}
	s.respond = func(r *http.Request, _ int) (*http.Response, error) {
		nth := s.note(r)
		switch r.Method {
		case http.MethodPost:
			return s.acquire(r, nth)
		case http.MethodDelete:
			return response(r, 200, "application/json", `{"released":true,"revision":3}`), nil
		}
		return response(r, 200, "application/json", `{"name":"l","token":42,"lease":7,"ttl":"10s","remaining":"10s"}`), nil
	}
	return s
}

func (s *lockScript) RoundTrip(r *http.Request) (*http.Response, error) {
	var doc struct{ Wait, Continues string }
	if r.Body != nil && r.Method == http.MethodPost {
		b, _ := io.ReadAll(r.Body)
		_ = json.Unmarshal(b, &doc)
	}
	ctx := context.WithValue(r.Context(), waitKey{}, doc.Wait)
	return s.script.RoundTrip(r.WithContext(context.WithValue(ctx, continuesKey{}, doc.Continues)))
}

type (
	waitKey      struct{}
	continuesKey struct{}
)

func (s *lockScript) note(r *http.Request) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asks = append(s.asks, lockAsk{r.Method, r.URL.Host, r.Header.Get("Idempotency-Key"), r.Context().Value(waitKey{}).(string), time.Now()})
	return len(s.of(http.MethodPost))
}

// of returns the calls of a method.
func (s *lockScript) of(method string) []lockAsk {
	return slices.DeleteFunc(slices.Clone(s.asks), func(a lockAsk) bool { return a.method != method })
}

func (s *lockScript) open(t *testing.T, hosts ...string) *client.Client {
	c := s.script.open(t, hosts...)
	require.NoError(t, c.Close())
	var urls []string
	for _, h := range hosts {
		urls = append(urls, "http://"+h)
	}
	c, err := client.Open(t.Context(), client.Config{Endpoints: urls, Transport: s, DisableDiscovery: true})
	require.NoError(t, err)
	return c
}

func got(r *http.Request) (*http.Response, error) {
	return response(r, 200, "application/json", lockBody), nil
}

// longRequests makes each request wait for the maximum of five minutes.
var longRequests = client.WithTTL(time.Hour)

// After any failure the same request is sent again, with the same key.
func TestLockRequestIsRetriedWithTheSameIdempotencyKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLockScript(func(r *http.Request, nth int) (*http.Response, error) {
			switch nth {
			case 1:
				return nil, errors.New("the connection broke")
			case 2:
				return response(r, 503, "application/problem+json", `{"code":"draining","outcome":"unknown","retryable":true}`), nil
			case 3, 4: // the member waits or hangs; the client cannot tell which
				<-r.Context().Done()
				return nil, r.Context().Err()
			}
			time.Sleep(15 * time.Second)
			return got(r)
		})
		c := s.open(t, "n1", "n2")
		defer c.Close()
		began := time.Now()
		lock, err := c.Lock(t.Context(), "l", longRequests)
		require.NoError(t, err)
		require.GreaterOrEqual(t, time.Since(began), 55*time.Second, "longer than any timeout of the client's own")
		posts := s.of("POST")
		require.Len(t, posts, 5)
		for _, p := range posts {
			require.Equal(t, posts[0].key, p.key)
			require.Len(t, p.key, 26)
			require.Equal(t, "5m0s", p.wait)
		}
		require.Equal(t, 20*time.Second, posts[3].at.Sub(posts[2].at))
		require.NotEqual(t, posts[2].host, posts[3].host)
		// The grant time is unknown, so Lock renewed the lock before returning it.
		require.Len(t, s.of("PUT"), 1)
		require.EqualValues(t, 42, lock.Token())
		require.NoError(t, lock.Err())
		require.NoError(t, lock.Unlock(t.Context()))
		require.Len(t, s.of("DELETE"), 1)
		time.Sleep(time.Hour)
		require.Len(t, s.of("PUT"), 1, "nothing keeps it alive any more")
	})
}

// A free lock is acquired with a single round trip.
func TestAFreeLockTakesOneRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLockScript(func(r *http.Request, _ int) (*http.Response, error) {
			time.Sleep(time.Second)
			return got(r)
		})
		c := s.open(t, "n1")
		defer c.Close()
		sent := time.Now()
		lock, err := c.TryLock(t.Context(), "l")
		require.NoError(t, err)
		require.Len(t, s.asks, 1)
		require.Equal(t, "0s", s.asks[0].wait)
		// Without renewals, it is lost one TTL, less the margin, after the request was sent.
		s.now(func(*http.Request, int) (*http.Response, error) { return nil, errors.New("the connection broke") })
		<-lock.Lost()
		require.Equal(t, 9*time.Second, time.Since(sent))
		require.ErrorIs(t, lock.Err(), client.ErrLockLost)
	})
}

func refuseLocked(r *http.Request) (*http.Response, error) {
	return response(r, 423, "application/problem+json",
		`{"code":"locked","outcome":"not_applied","retryable":true,"holder":{"token":3,"lease":9,"owner":"them","ttl":"1m0s"}}`), nil
}

// A wait longer than one request takes several requests, each with a key of its own.
func TestLongLockWaitIsSplitIntoSeveralRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// The lock is never free, so the cluster responds when the wait times out.
		waits := map[string]time.Time{}
		s := newLockScript(nil)
		s.acquire = func(r *http.Request, _ int) (*http.Response, error) {
			wait, err := time.ParseDuration(r.Context().Value(waitKey{}).(string))
			require.NoError(t, err)
			key := r.Header.Get("Idempotency-Key")
			if waits[key].IsZero() {
				waits[key] = time.Now().Add(wait)
			}
			select {
			case <-time.After(time.Until(waits[key])):
				return refuseLocked(r)
			case <-r.Context().Done():
				return nil, r.Context().Err()
			}
		}
		c := s.open(t, "n1", "n2")
		defer c.Close()
		for _, tt := range []struct {
			wait time.Duration
			keys int
		}{{time.Second, 1}, {time.Minute, 1}, {12 * time.Minute, 3}} {
			clear(waits)
			began := time.Now()
			_, err := c.Lock(t.Context(), "l", client.WithWait(tt.wait), longRequests)
			e := requireError(t, err, client.NotApplied, client.ErrLocked)
			require.Equal(t, client.LockHolder{Token: 3, Lease: 9, Owner: "them", TTL: time.Minute}, *e.Holder)
			require.InDelta(t, tt.wait, time.Since(began), float64(time.Second))
			require.Len(t, waits, tt.keys)
		}
		// The wait also ends with the context, and the cluster's response arrives before the deadline.
		clear(waits)
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		began := time.Now()
		_, err := c.Lock(ctx, "l", longRequests)
		requireError(t, err, client.NotApplied)
		require.InDelta(t, 30*time.Second, time.Since(began), float64(200*time.Millisecond))
		require.Len(t, waits, 1)

		// A call that must not wait returns immediately.
		began = time.Now()
		_, err = c.TryLock(t.Context(), "l")
		requireError(t, err, client.NotApplied, client.ErrLocked)
		require.Zero(t, time.Since(began))
	})
}

// If an abandoned request later gets the lock, the client releases it.
func TestLockGrantedToACanceledRequestIsReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLockScript(nil)
		c := s.open(t, "n1")
		defer c.Close()
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(5*time.Second, cancel)
		s.acquire = func(r *http.Request, nth int) (*http.Response, error) {
			switch nth {
			case 1:
				<-r.Context().Done()
				return nil, r.Context().Err()
			case 2: // the undo request, which takes over the position of the first before that has arrived
				return refuseLocked(r)
			}
			time.Sleep(10 * time.Second)
			return got(r)
		}
		began := time.Now()
		_, err := c.Lock(ctx, "l")
		requireError(t, err, client.Unknown, context.Canceled)
		require.Equal(t, 5*time.Second, time.Since(began))
		synctest.Sleep(time.Minute)
		posts, deletes := s.of("POST"), s.of("DELETE")
		require.Len(t, posts, 3)
		require.Equal(t, posts[0].key, posts[2].key)
		require.Len(t, deletes, 1)
		require.Equal(t, began.Add(15*time.Second), deletes[0].at)

		// If the lock was lost before the client knew that it held it, the client asks again.
		s.asks = nil
		s.acquire = func(r *http.Request, nth int) (*http.Response, error) {
			if nth == 1 {
				time.Sleep(15 * time.Second)
			}
			return got(r)
		}
		renewed := s.respond
		s.now(func(r *http.Request, nth int) (*http.Response, error) {
			if r.Method == http.MethodPut && len(s.of("POST")) == 1 {
				s.note(r)
				return refusal(r, 412, "guard_failed", "")
			}
			return renewed(r, nth)
		})
		lock, err := c.Lock(t.Context(), "l")
		require.NoError(t, err)
		posts = s.of("POST")
		require.Len(t, posts, 2)
		require.NotEqual(t, posts[0].key, posts[1].key)
		require.NoError(t, lock.Err())
	})
}

// A request without an idempotency key keeps its position only while its connection lasts. A slow response does
// not cancel it, but a broken connection restarts the wait.
func TestLeaveWithConnectionTiesTheWaitToItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLockScript(nil)
		s.acquire = func(r *http.Request, nth int) (*http.Response, error) {
			time.Sleep(2 * time.Minute)
			switch nth {
			case 1:
				return nil, errors.New("the connection broke")
			case 2:
				return refuseLocked(r)
			}
			return got(r)
		}
		c := s.open(t, "n1", "n2")
		defer c.Close()
		lock, err := c.Lock(t.Context(), "l", client.LeaveWithConnection(), client.WithWait(10*time.Minute))
		require.NoError(t, err)
		posts := s.of("POST")
		require.Len(t, posts, 3)
		for _, p := range posts {
			require.Empty(t, p.key)
		}
		require.Equal(t, "10m0s", posts[0].wait)
		require.NoError(t, lock.Unlock(t.Context()))

		s.asks = nil
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		s.acquire = func(r *http.Request, nth int) (*http.Response, error) {
			<-r.Context().Done()
			return nil, r.Context().Err()
		}
		_, err = c.Lock(ctx, "l", client.LeaveWithConnection())
		requireError(t, err, client.Unknown, context.DeadlineExceeded)
		time.Sleep(time.Hour)
		require.Len(t, s.of("POST"), 1, "there is nothing to undo")
	})
}

// Without a deadline, Lock does not wait forever for an unavailable cluster.
func TestLockFailsIfTheClusterIsUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLockScript(func(r *http.Request, _ int) (*http.Response, error) {
			return refusal(r, 503, "no_leader", "1")
		})
		c := s.open(t, "n1", "n2")
		defer c.Close()
		began := time.Now()
		_, err := c.Lock(t.Context(), "l")
		requireError(t, err, client.NotApplied, client.ErrNoLeader)
		require.InDelta(t, 10*time.Second, time.Since(began), float64(time.Second))
		// With a deadline, it keeps trying.
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began = time.Now()
		_, err = c.Lock(ctx, "l")
		requireError(t, err, client.NotApplied, client.ErrNoLeader, context.DeadlineExceeded)
		require.InDelta(t, time.Minute, time.Since(began), float64(time.Second))
	})
}

// Long waiters get the lock in FIFO order despite member failures.
func TestLockWaitersStayFIFODespiteMemberFailures(t *testing.T) {
	longtest.Skip(t)
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		ctx := t.Context()
		holder, err := cluster.Client().Lock(ctx, "l")
		require.NoError(t, err)
		order := make(chan int, 3)
		var wg sync.WaitGroup
		for i := range 3 {
			c := open(t, cluster.Config())
			wg.Go(func() {
				var lock interface{ Unlock(context.Context) error }
				var err error
				if i == 0 { // the same for an election
					var l *client.Leadership
					l, err = c.Election("l").Campaign(ctx, nil)
					lock = unlocker(func(ctx context.Context) error { return l.Resign(ctx) })
				} else {
					lock, err = c.Lock(ctx, "l")
				}
				if err != nil {
					t.Error(err)
					return
				}
				order <- i
				if err := lock.Unlock(ctx); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(3 * time.Minute)
		}
		for i := range 3 {
			cluster.Restart(i)
			time.Sleep(time.Minute)
		}
		time.Sleep(5 * time.Minute) // so each has waited for longer than the cluster retains an idempotency key
		require.Empty(t, order)
		require.NoError(t, holder.Unlock(ctx))
		wg.Wait()
		for i := range 3 {
			require.Equal(t, i, <-order)
		}
	})
}

// A program that ends while it waits leaves nothing in the queue.
func TestLockWaiterHasLeftTheQueueWhenCloseReturns(t *testing.T) {
	longtest.Skip(t)
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		other := cluster.Client()
		_, err := other.Lock(t.Context(), "l")
		require.NoError(t, err)
		waiting := func() int {
			info, err := other.GetLock(t.Context(), "l")
			require.NoError(t, err)
			return int(info.Waiting)
		}
		for _, tt := range []struct {
			name    string
			after   time.Duration
			cancels bool
		}{
			{"given up and closed", time.Second, true},
			{"only closed", time.Second, false},
			{"closed in its second request", 4*time.Minute + time.Second, false},
		} {
			c := open(t, cluster.Config())
			ctx, cancel := context.WithCancel(t.Context())
			failed := make(chan error, 1)
			go func() {
				_, err := c.Lock(ctx, "l")
				failed <- err
			}()
			time.Sleep(tt.after)
			require.Equal(t, 1, waiting(), tt.name)
			if tt.cancels {
				cancel()
			}
			require.NoError(t, c.Close())
			require.Zero(t, waiting(), tt.name)
			require.ErrorIs(t, <-failed, client.ErrUnknown, tt.name)
			cancel()
		}
	})
}

// Close does not wait long for an unresponsive cluster.
func TestCloseBoundsTheWaitToDequeueALockRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLockScript(func(r *http.Request, _ int) (*http.Response, error) {
			<-r.Context().Done()
			return nil, r.Context().Err()
		})
		c := s.open(t, "n1")
		go c.Lock(t.Context(), "l")
		time.Sleep(time.Second)
		began := time.Now()
		require.NoError(t, c.Close())
		require.Equal(t, 500*time.Millisecond, time.Since(began))
	})
}

// Close does not wait for the backoff between two requests.
func TestCloseInterruptsALockWaitersBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLockScript(func(r *http.Request, _ int) (*http.Response, error) { return refuseLocked(r) }).open(t, "n1")
		failed := make(chan error, 1)
		go func() {
			_, err := c.Lock(t.Context(), "l")
			failed <- err
		}()
		synctest.Wait()
		began := time.Now()
		require.NoError(t, c.Close())
		require.Zero(t, time.Since(began))
		require.ErrorIs(t, <-failed, client.ErrClosed)
	})
}

// The client is closed after a candidate wins but before it writes its value. This is a race, so it is
// repeated.
func TestCloseResignsForACandidateThatHasJustWon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for range 200 {
			s := newLockScript(func(r *http.Request, nth int) (*http.Response, error) {
				if nth == 1 {
					return got(r)
				}
				<-r.Context().Done()
				return nil, r.Context().Err()
			})
			c := s.open(t, "n1")
			go c.Election("l").Campaign(t.Context(), []byte("me"))
			synctest.Wait()
			require.Empty(t, s.of("DELETE"))
			require.NoError(t, c.Close())
			require.Len(t, s.of("DELETE"), 1)
		}
	})
}

// If the request that was to take over a queue position is rejected, the client leaves the queue.
func TestLockWaiterIsDequeuedIfItsFollowUpRequestIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLockScript(nil)
		var left []string
		s.acquire = func(r *http.Request, _ int) (*http.Response, error) {
			continues := r.Context().Value(continuesKey{}).(string)
			switch {
			case r.Context().Value(waitKey{}) == "1ms":
				left = append(left, continues)
				return refuseLocked(r)
			case continues != "":
				return refusal(r, 507, "quota_exceeded", "")
			case len(left) > 0:
				return refuseLocked(r)
			}
			<-r.Context().Done()
			return nil, r.Context().Err()
		}
		c := s.open(t, "n1")
		_, err := c.Lock(t.Context(), "l")
		requireError(t, err, client.NotApplied)
		require.NoError(t, c.Close())
		require.Equal(t, []string{s.of("POST")[0].key}, left)
	})
}

type unlocker func(context.Context) error

func (u unlocker) Unlock(ctx context.Context) error { return u(ctx) }

// Dials that time out take as long as requests that wait at a member.
func TestLockWithoutADeadlineFailsOnlyIfNoMemberCanBeReached(t *testing.T) {
	for _, ttl := range []time.Duration{time.Second, 10 * time.Second, time.Hour} {
		alone(t, func(t *testing.T, cluster *trivettest.Cluster, holder *client.Client) {
			_, err := holder.Lock(t.Context(), "l")
			require.NoError(t, err)
			g := &gate{cluster: cluster}
			cfg := cluster.Config()
			cfg.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
				conn, err := g.dial(ctx, network, address)
				if err != nil {
					<-ctx.Done()
				}
				return conn, err
			}
			waiter, ended := open(t, cfg), make(chan error, 1)
			go func() {
				_, err := waiter.Lock(t.Context(), "l", client.WithTTL(ttl))
				ended <- err
			}()
			for range 3 { // outages that are shorter than Config.Timeout do not add up
				time.Sleep(13 * time.Second)
				g.close()
				time.Sleep(5 * time.Second)
				g.open()
			}
			time.Sleep(13 * time.Second)
			require.Empty(t, ended)
			g.close()
			time.Sleep(15 * time.Second)
			require.Len(t, ended, 1)
			require.ErrorIs(t, <-ended, client.ErrUnavailable)
		})
	}
}
