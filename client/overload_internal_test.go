package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// openWithLatency returns a client of n members with unlimited capacity.
func openWithLatency(t *testing.T, n int, latency func(r *http.Request, calls int) time.Duration) *Client {
	var mu sync.Mutex
	cfg := Config{DisableDiscovery: true, Transport: roundTripper(func(r *http.Request) (*http.Response, error) {
		calls, resp := answerGets(r)
		mu.Lock()
		d := latency(r, calls)
		mu.Unlock()
		select {
		case <-time.After(d):
			return resp, nil
		case <-r.Context().Done():
			return nil, r.Context().Err()
		}
	})}
	for i := range n {
		cfg.Endpoints = append(cfg.Endpoints, fmt.Sprint("http://n", i+1))
	}
	c, err := Open(t.Context(), cfg)
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

func countRefusal(c *Client, d time.Duration, refused *atomic.Int32) {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	if _, err := c.Get(ctx, "k"); errors.Is(err, ErrOverloaded) {
		refused.Add(1)
	}
}

func refusalsInBurst(c *Client, n int, d time.Duration) int32 {
	var refused atomic.Int32
	var wg sync.WaitGroup
	for range n {
		wg.Go(func() { countRefusal(c, d, &refused) })
	}
	wg.Wait()
	return refused.Load()
}

func TestPatientCallsSurviveAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		elected := time.Now().Add(time.Second)
		c := openWithLatency(t, 3, func(*http.Request, int) time.Duration { return max(time.Until(elected), time.Millisecond) })
		var short, long, all atomic.Int32
		offer(2000, time.Second, func() {
			if all.Add(1)%10 == 0 {
				countRefusal(c, time.Hour, &long)
			} else {
				countRefusal(c, 200*time.Millisecond, &short)
			}
		})
		require.Zero(t, long.Load(), "refused, of %d with an hour", all.Load()/10)
	})
}

func TestOneImpatientCallRefusesNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := openWithLatency(t, 3, func(*http.Request, int) time.Duration { return 5 * time.Millisecond })
		go refusalsInBurst(c, 300, time.Minute)
		synctest.Wait()
		refusalsInBurst(c, 1, time.Millisecond)
		require.Zero(t, refusalsInBurst(c, 1000, time.Minute), "refused, of 1000 with a minute")
	})
}

func TestBurstsSucceedAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		back := time.Now().Add(3 * time.Second)
		c := openWithLatency(t, 3, func(*http.Request, int) time.Duration { return max(time.Until(back), time.Millisecond) })
		offer(1000, 6*time.Second, func() { countRefusal(c, time.Second, new(atomic.Int32)) })
		var refused []int32
		for range 6 {
			refused = append(refused, refusalsInBurst(c, 1000, time.Second))
			time.Sleep(4 * time.Second)
		}
		require.Equal(t, "[0 0 0 0 0 0]", fmt.Sprint(refused), "of 1000 every 4 s, from 3 s after recovery")
	})
}

// The load of TestALoadThatMeetsItsDeadlinesIsNotRefused, after one larger burst.
func TestRefusalsEndOnceTheLoadFits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := openOverLimitedCluster(t)
		defer c.Close()
		require.Zero(t, refusalsInBurst(c, 800, time.Second))
		refusalsInBurst(c, 1200, time.Second)
		var refused int32
		for range 10 {
			time.Sleep(3 * time.Second)
			refused = refusalsInBurst(c, 800, time.Second)
		}
		require.Zero(t, refused, "of 800, long after the last timeout")
	})
}

// openOverLimitedCluster returns a client of a cluster that serves 1,000 gets per second, in order.
func openOverLimitedCluster(t *testing.T) *Client {
	busy := make(chan struct{}, 1)
	return openOver(t, func(r *http.Request) (*http.Response, error) {
		calls, resp := answerGets(r)
		busy <- struct{}{}
		time.Sleep(time.Duration(calls) * time.Millisecond)
		<-busy
		return resp, nil
	})
}

func getWithin(c *Client, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	_, err := c.Get(ctx, "k")
	return err
}

func TestThroughputSurvivesTwiceTheSaturationRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := openOverLimitedCluster(t)
		defer c.Close()
		var served, refused atomic.Int32
		offer(2000, 30*time.Second, func() {
			began := time.Now()
			switch err := getWithin(c, time.Second); {
			case errors.Is(err, ErrNotFound):
				served.Add(1)
			case errors.Is(err, ErrOverloaded):
				refused.Add(1)
				assert.Zero(t, time.Since(began), "a refusal is immediate")
			}
		})
		require.Greater(t, served.Load(), int32(24_000))
		require.Greater(t, refused.Load(), int32(24_000))
		offer(500, time.Second, func() { assert.ErrorIs(t, getWithin(c, time.Second), ErrNotFound) })
	})
}

func TestALoadThatMeetsItsDeadlinesIsNotRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := openOverLimitedCluster(t)
		defer c.Close()
		for range 5 {
			var wg sync.WaitGroup
			for range 950 {
				wg.Go(func() { assert.ErrorIs(t, getWithin(c, time.Second), ErrNotFound) })
			}
			wg.Wait()
		}
	})
}

// Refusals cannot make such a cluster faster, so they must not continue.
func TestADistantClusterIsNotOverloaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		back := time.Now().Add(time.Second)
		c := openWithLatency(t, 3, func(*http.Request, int) time.Duration { return max(time.Until(back), 45*time.Millisecond) })
		var refused atomic.Int32
		time.AfterFunc(6*time.Second, func() { refused.Store(0) })
		offer(500, 10*time.Second, func() { countRefusal(c, 100*time.Millisecond, &refused) })
		require.Less(t, refused.Load(), int32(100), "of the last 2,000")
	})
}
