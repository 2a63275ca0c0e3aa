package blackbox

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// lockPosts passes the requests that acquire a lock to intercept, numbered from 1.
type lockPosts struct {
	next      http.RoundTripper
	count     atomic.Int32
	intercept func(n int32, r *http.Request) (*http.Response, error)
}

func (p *lockPosts) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method == http.MethodPost && strings.HasPrefix(r.URL.Path, "/v1/locks/") {
		if n := p.count.Add(1); p.intercept != nil {
			return p.intercept(n, r)
		}
	}
	return p.next.RoundTrip(r)
}

func withLockPosts(t *testing.T, f func(*testing.T, *trivettest.Cluster, *client.Client, *lockPosts)) {
	synctest.Test(t, func(t *testing.T) {
		cluster := trivettest.Start(t, trivettest.InMemory())
		cfg, posts := cluster.Config(), &lockPosts{next: cluster.Transport()}
		cfg.DialContext, cfg.Transport = nil, posts
		c, err := client.Open(t.Context(), cfg)
		require.NoError(t, err)
		defer c.Close()
		f(t, cluster, c, posts)
	})
}

// On a real clock, the time left is never a whole number of milliseconds.
func TestAShortLockWaitIsOneRequest(t *testing.T) {
	withLockPosts(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client, posts *lockPosts) {
		_, err := cluster.Client().Lock(t.Context(), "l")
		require.NoError(t, err)
		_, err = c.Lock(t.Context(), "l", client.WithWait(2*time.Second-time.Microsecond))
		require.ErrorIs(t, err, client.ErrLocked)
		require.EqualValues(t, 1, posts.count.Load())
	})
}

func TestFreeLockIsAcquiredWithAShortWaitOverASlowLink(t *testing.T) {
	withLockPosts(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client, posts *lockPosts) {
		posts.intercept = func(_ int32, r *http.Request) (*http.Response, error) {
			if err := inTransit(r, 40*time.Millisecond); err != nil {
				return nil, err
			}
			resp, err := posts.next.RoundTrip(r)
			if err == nil && inTransit(r, 40*time.Millisecond) != nil {
				resp.Body.Close()
				return nil, r.Context().Err()
			}
			return resp, err
		}
		_, err := c.Lock(t.Context(), "l", client.WithWait(100*time.Millisecond-time.Microsecond))
		require.NoError(t, err)
	})
}

func inTransit(r *http.Request, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-r.Context().Done():
	}
	return r.Context().Err()
}

func TestLockWaiterKeepsItsPositionWheneverItsConnectionBreaks(t *testing.T) {
	for _, after := range []time.Duration{time.Second, 2100 * time.Millisecond, 2390 * time.Millisecond} {
		withLockPosts(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client, posts *lockPosts) {
			held, err := cluster.Client().Lock(t.Context(), "l")
			require.NoError(t, err)
			posts.intercept = func(n int32, r *http.Request) (*http.Response, error) {
				if n != 2 {
					return posts.next.RoundTrip(r)
				}
				ctx, cancel := context.WithTimeout(r.Context(), after)
				defer cancel()
				_, _ = posts.next.RoundTrip(r.WithContext(ctx))
				return nil, io.ErrUnexpectedEOF
			}
			time.AfterFunc(10*time.Second, func() { _ = held.Unlock(t.Context()) })
			lock, err := c.Lock(t.Context(), "l", client.WithTTL(3*time.Second))
			require.NoError(t, err)
			require.Equal(t, held.Token()+1, lock.Token(), after)
		})
	}
}

func TestLockAcquiredAfterAWaitStaysHeldDespiteSlowRenewals(t *testing.T) {
	withLockPosts(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client, _ *lockPosts) {
		held, err := cluster.Client().Lock(t.Context(), "l")
		require.NoError(t, err)
		cluster.Fail(trivettest.AnyMember, trivettest.Delay(2*time.Second), trivettest.To("PUT /v1/locks/"), trivettest.Times(1000))
		time.AfterFunc(7*time.Second, func() { _ = held.Unlock(t.Context()) })
		lock, err := c.Lock(t.Context(), "l")
		require.NoError(t, err)
		time.Sleep(20 * time.Second)
		require.NoError(t, context.Cause(lock.Context()))
	})
}

func TestAFreeLockIsAcquiredWhileCommitsAreSlow(t *testing.T) {
	withLockPosts(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client, posts *lockPosts) {
		const commit = 3 * time.Second
		posts.intercept = func(_ int32, r *http.Request) (*http.Response, error) {
			timeout, err := time.ParseDuration(r.URL.Query().Get("timeout"))
			if err != nil {
				timeout = 5 * time.Second // the member's default
			}
			time.Sleep(min(timeout, commit))
			resp, err := posts.next.RoundTrip(r)
			if err == nil && timeout < commit {
				resp.Body.Close()
				resp.StatusCode, resp.ContentLength = http.StatusGatewayTimeout, -1
				resp.Header.Set("Content-Type", "application/problem+json")
				resp.Body = io.NopCloser(strings.NewReader(`{"status":504,"code":"timeout","outcome":"unknown","retryable":true}`))
			}
			return resp, err
		}
		began := time.Now()
		_, err := c.Lock(t.Context(), "l", client.WithWait(time.Minute))
		require.NoError(t, err)
		require.Less(t, time.Since(began), 2*commit)
	})
}
