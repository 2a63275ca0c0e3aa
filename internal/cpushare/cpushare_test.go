package cpushare

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// work simulates a request of the given number of slices. Sleeping stands for computing.
func work(s *Share, slices int) {
	var m Meter
	for range slices {
		m.Step(s)
		time.Sleep(slice)
	}
	m.Stop(s)
}

func TestConcurrentLargeRequestsShareOneCPUBudget(t *testing.T) {
	for _, c := range []struct{ cpus, requests, slowdown int }{{1, 1, 1}, {4, 4, 1}, {1, 20, 20}, {4, 20, 5}} {
		synctest.Test(t, func(t *testing.T) {
			s, start := &Share{cpus: c.cpus}, time.Now()
			var all sync.WaitGroup
			for range c.requests {
				all.Go(func() { work(s, 100) })
			}
			all.Wait()
			require.InEpsilon(t, c.slowdown, float64(time.Since(start))/float64(100*slice), 0.02, "%+v", c)
		})
	}
}

func TestSmallRequestsAndBlockedTimeAreNotCharged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Share{cpus: 1}
		var blocked Meter
		blocked.Step(s)
		blocked.Stop(s)
		time.Sleep(time.Hour)
		blocked.Step(s)
		require.Zero(t, s.paidUntil, "a stopped meter counts nothing")

		s.paidUntil = time.Now().Add(time.Minute)
		start := time.Now()
		var small Meter
		small.Step(s)
		time.Sleep(slice / 2)
		small.Stop(s)
		require.Equal(t, slice/2, time.Since(start))

		time.Sleep(time.Minute)
		start = time.Now()
		work(s, 10)
		require.Equal(t, 10*slice, time.Since(start), "the share recovers by itself")
	})
}
