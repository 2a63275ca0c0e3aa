package blackbox

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/jepsen-lite/service"
	"trivet/trivettest"
)

func TestRenewedResourcesSurviveWhileEveryMemberIsSlow(t *testing.T) {
	for _, delay := range []time.Duration{2 * time.Second, 3200 * time.Millisecond} {
		inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
			holdings, err := service.Hold(t.Context(), cluster.Client(), "h")
			require.NoError(t, err)
			cluster.Fail(trivettest.AnyMember, trivettest.Delay(delay), trivettest.To("PUT /v1/"), trivettest.Times(1000))
			time.Sleep(3 * service.HoldTTL)
			require.NoError(t, holdings.Check(t.Context()), delay)
		})
	}
}

func TestServiceCheckReportsAnEvictionFromThePool(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		holdings, err := service.Hold(t.Context(), c, "h")
		require.NoError(t, err)
		cluster.Fail(trivettest.AnyMember, trivettest.Respond(http.StatusInternalServerError), trivettest.To("PUT /v1/pools/"), trivettest.Times(8))
		time.Sleep(6 * service.HoldTTL)
		require.ErrorContains(t, holdings.Check(t.Context()), "pool")
	})
}

func TestWatchesResumeWhileEveryMemberIsSlow(t *testing.T) {
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		cfg := cluster.Config()
		cfg.DialContext, cfg.Transport = nil, cluster.Transport() // faults apply only to HTTP/1.1
		c, keys, changed := open(t, cfg), []string{"a", "a", "b", "c"}, make(chan error, 4)
		for _, key := range keys {
			go func() {
				for f, err := range c.Watch(t.Context(), client.Key(key)) {
					if err != nil || f.Kind == client.FrameChange {
						changed <- err
						return
					}
				}
			}()
		}
		time.Sleep(time.Second)
		cluster.Fail(trivettest.AnyMember, trivettest.Delay(5*time.Second), trivettest.To("GET /v1/watch"), trivettest.Times(1000))
		for i := range 3 {
			cluster.Restart(i)
		}
		for _, key := range keys {
			_, err := c.Put(t.Context(), key, nil)
			require.NoError(t, err)
		}
		time.Sleep(15 * time.Second)
		require.Len(t, changed, len(keys))
		for range keys {
			require.NoError(t, <-changed)
		}
	})
}

// crashable sends nothing once its process has crashed.
type crashable struct {
	http.RoundTripper
	crashed atomic.Bool
}

func (c *crashable) RoundTrip(r *http.Request) (*http.Response, error) {
	if c.crashed.Load() {
		return nil, errors.New("crashed")
	}
	return c.RoundTripper.RoundTrip(r)
}

func TestCrashedWaitersDelayALockByOneTTLInTotal(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		held, err := c.Lock(t.Context(), "l")
		require.NoError(t, err)
		cfg, process := cluster.Config(), &crashable{RoundTripper: cluster.Transport()}
		cfg.DialContext, cfg.Transport = nil, process
		waiters := open(t, cfg)
		for range 20 {
			go waiters.Lock(t.Context(), "l")
			time.Sleep(700 * time.Millisecond)
		}
		process.crashed.Store(true)
		require.NoError(t, waiters.Close())
		require.NoError(t, held.Unlock(t.Context()))
		_, err = c.Lock(t.Context(), "l", client.WithWait(11*time.Second))
		require.NoError(t, err)
	})
}

func TestLockWaitersKeepTheirPositionsThroughAnOutage(t *testing.T) {
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		held, err := cluster.Client().Lock(t.Context(), "l", client.WithTTL(time.Hour))
		require.NoError(t, err)
		tokens := make(chan uint64, 6)
		for range cap(tokens) {
			c := open(t, cluster.Config())
			go func() {
				if lock, err := c.Lock(t.Context(), "l"); assert.NoError(t, err) {
					tokens <- lock.Token()
					assert.NoError(t, lock.Unlock(t.Context()))
				}
			}()
			time.Sleep(time.Second)
		}
		cluster.Partition([]int{0}, []int{1, 2})
		cluster.Partition([]int{1}, []int{0, 2})
		time.Sleep(40 * time.Second)
		cluster.Heal()
		time.Sleep(15 * time.Second)
		require.NoError(t, held.Unlock(t.Context()))
		time.Sleep(time.Second)
		require.Len(t, tokens, cap(tokens))
		for i := range uint64(cap(tokens)) {
			require.Equal(t, held.Token()+1+i, <-tokens)
		}
	})
}

func TestLongJobsThatTimedOutTwiceRunAloneOnlyOnTheirLastAttempt(t *testing.T) {
	for maxAttempts, want := range map[int]int{3: 1, 25: 2} {
		alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
			q, started := c.Queue("q"), make(chan struct{}, 9)
			enqueue(t, q, "")
			enqueue(t, q, "")
			timeOutTwice(t, cluster)
			defer startWork(t, q, func(ctx context.Context, job *client.Job) error {
				started <- struct{}{}
				return lasting(time.Minute)(ctx, job)
			}, client.Concurrency(3), client.Visibility(3*time.Second), client.MaxAttempts(maxAttempts))()
			time.Sleep(20 * time.Second)
			require.Len(t, started, want)
		})
	}
}
