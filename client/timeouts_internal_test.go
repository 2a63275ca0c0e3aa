package client

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A sweep scans the whole queue under the batcher's lock, so calls that expire close together must share one.
func TestCallsThatExpireTogetherShareASweep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const calls, gap = 1000, 20 * time.Microsecond
		c := openWithLatency(t, 1, nil)
		br := c.batchers.writes
		br.senders = batchesPerNode // so that no call is sent
		defer func() { br.senders = 0 }()
		first := time.Now().Add(time.Second)
		for i := range calls {
			a := c.newCall(putCall, true)
			a.wire, a.deadline, a.noDeadline = []byte{0}, first.Add(time.Duration(i)*gap), true
			require.Nil(t, br.submit(a))
		}
		timer := func() *time.Timer {
			synctest.Wait()
			c.timeouts.mu.Lock()
			defer c.timeouts.mu.Unlock()
			return c.timeouts.timer
		}
		sweeps := 0
		for last := timer(); last != nil; {
			time.Sleep(gap)
			if next := timer(); next != last { // each sweep replaces the timer
				sweeps, last = sweeps+1, next
			}
		}
		require.Zero(t, br.waiting)
		require.Zero(t, br.bytes)
		require.Less(t, sweeps, calls/10)
	})
}

// A call that begins during a sweep schedules its own deadline before the sweep schedules that of an older call.
func TestANewCallDoesNotPostponeTheTimeoutOfAnOlderOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := openWithLatency(t, 1, nil)
		br := c.batchers.writes
		br.senders = batchesPerNode // so that no call is sent
		defer func() { br.senders = 0 }()
		c.timeouts.schedule(c, time.Now().Add(5*time.Second))

		older := c.newCall(putCall, true)
		older.wire, older.deadline, older.noDeadline = []byte{0}, time.Now().Add(time.Second), true
		require.Nil(t, br.submit(older))
		<-older.ready
		require.Equal(t, older.deadline, time.Now())
	})
}

// A batcher can be evicted between readBatcher and submit. Config.Timeout must still apply to its calls.
func TestACallInAnEvictedBatcherTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := openWithLatency(t, 1, func(*http.Request, int) time.Duration { return time.Hour })
		br := c.readBatcher(freshness{class: anyState})
		for i := range maxWeakBatchers {
			c.readBatcher(freshness{class: boundedBy, staleness: time.Duration(i+1) * time.Second})
		}
		get := func(ctx context.Context) *Error {
			a := c.newCall(getCall, false)
			a.wire = []byte{0x0a, 0}
			return br.do(ctx, a)
		}
		long, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		for range batchesPerNode { // occupy every sender
			go get(long)
			synctest.Wait()
		}
		began := time.Now()
		require.NotNil(t, get(t.Context()))
		require.Equal(t, c.cfg.Timeout, time.Since(began))
	})
}
