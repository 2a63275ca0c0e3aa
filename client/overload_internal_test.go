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

	"trivet/internal/testing/longtest"
)

// openWithLatency returns a client of n members with unlimited capacity.
func openWithLatency(t *testing.T, n int, latency func(r *http.Request, calls int) time.Duration) *Client {
	var mu sync.Mutex
	cfg := Config{DisableDiscovery: true, Transport: roundTripper(func(r *http.Request) (*http.Response, error) {
		calls, resp := respondToGets(r)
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
	c.admitEndpoints() // the Transport knows no probes
	t.Cleanup(func() { c.Close() })
	return c
}

// failuresInBurst starts n gets at once, and returns how many fail.
func failuresInBurst(c *Client, n int, timeout time.Duration) int32 {
	var failed atomic.Int32
	var wg sync.WaitGroup
	for range n {
		wg.Go(func() {
			if !errors.Is(getWithin(c, timeout), ErrNotFound) {
				failed.Add(1)
			}
		})
	}
	wg.Wait()
	return failed.Load()
}

func TestABurstSucceedsRightAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		back := time.Now().Add(3 * time.Second)
		c := openWithLatency(t, 3, func(*http.Request, int) time.Duration { return max(time.Until(back), time.Millisecond) })
		for range 3 {
			failuresInBurst(c, 100, time.Second)
		}
		require.Zero(t, failuresInBurst(c, 1000, time.Second))
	})
}

// openOverLimitedCluster returns a client of a cluster that serves 1,000 gets per second, in order.
func openOverLimitedCluster(t *testing.T) *Client {
	busy := make(chan struct{}, 1)
	return openOver(t, func(r *http.Request) (*http.Response, error) {
		calls, resp := respondToGets(r)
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

func TestCallsThatCanMeetTheirDeadlinesAreNotShed(t *testing.T) {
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

func TestThroughputSurvivesTwiceTheSaturationRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := openOverLimitedCluster(t)
		defer c.Close()
		var served atomic.Int32
		offer(2000, 15*time.Second, func() {
			if errors.Is(getWithin(c, time.Second), ErrNotFound) {
				served.Add(1)
			}
		})
		require.Greater(t, served.Load(), int32(12_000))
		offer(500, time.Second, func() { assert.ErrorIs(t, getWithin(c, time.Second), ErrNotFound) })
	})
}

// Each served caller calls again at once, so there is always a newer call that could overtake the oldest.
func TestBusyCallersDoNotStarveTheCallsThatAStallHasDelayed(t *testing.T) {
	longtest.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		stalls, resumes := start.Add(100*time.Millisecond), start.Add(650*time.Millisecond)
		c := openWithLatency(t, 1, func(*http.Request, int) time.Duration {
			if time.Now().Before(stalls) {
				return 50 * time.Millisecond
			}
			return max(time.Until(resumes), 50*time.Millisecond)
		})
		var failed atomic.Int32
		var callers sync.WaitGroup
		for range 12_000 {
			callers.Go(func() {
				for time.Since(start) < 1300*time.Millisecond {
					if !errors.Is(getWithin(c, time.Second), ErrNotFound) {
						failed.Add(1)
					}
				}
			})
		}
		callers.Wait()
		require.Zero(t, failed.Load())
	})
}
