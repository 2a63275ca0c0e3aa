package etcdapi

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestBusyWatchesPauseBetweenAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pace
		last := make([]time.Time, 100)
		// news has n watches answered so often, and returns how long each waited the last time, the shortest first.
		news := func(n, times int) []time.Duration {
			waited := make([]time.Duration, n)
			var watches sync.WaitGroup
			for i := range n {
				watches.Go(func() {
					for range times {
						began := time.Now()
						p.await(t.Context(), &last[i])
						waited[i] = time.Since(began)
					}
				})
			}
			watches.Wait()
			slices.Sort(waited)
			return waited
		}
		require.Zero(t, news(100, 1)[99], "all are at rest")
		waited := news(100, 5)
		require.GreaterOrEqual(t, waited[0], maxPause/2)
		require.LessOrEqual(t, waited[99], maxPause)
		require.Greater(t, waited[99]-waited[0], maxPause/4, "they are not answered together")
		time.Sleep(maxPause)
		require.Zero(t, news(100, 1)[99], "after a rest nobody waits")
		require.LessOrEqual(t, news(1, 10)[0], answerPause, "one busy watch waits next to nothing")

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		require.False(t, p.await(ctx, &last[0]), "the watch has ended")
	})
}
