package etcdapi

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestBusyWatchesPauseBetweenAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns, watches := newTurns(&pace{}), make([]watcher, 100)
		// news has n watches get news right after each of so many answers. It returns how long each waited the last time, the shortest first, and
		// the most that were answered together then.
		news := func(n, times int) (waited []time.Duration, together int) {
			answers, since := map[*watcher]int{}, map[*watcher]time.Time{}
			for i := range n {
				since[&watches[i]] = time.Now()
				turns.wake(&watches[i])
			}
			for len(waited) < n {
				select {
				case <-turns.woken:
				case <-turns.timer.C:
				}
				before := len(waited)
				for _, w := range turns.due() {
					if answers[w]++; answers[w] == times {
						waited = append(waited, time.Since(since[w]))
						continue
					}
					since[w] = time.Now()
					turns.wake(w)
				}
				together = max(together, len(waited)-before)
			}
			slices.Sort(waited)
			return waited, together
		}
		waited, _ := news(100, 1)
		require.Zero(t, waited[99], "all are at rest")
		waited, together := news(100, 50)
		require.Greater(t, waited[0], maxPause/2)
		require.LessOrEqual(t, waited[99], maxPause)
		require.Less(t, together, 50, "they have drifted apart")
		require.Greater(t, together, 5, "and still share writes")

		behind := &watches[0]
		turns.soon(behind)
		require.Equal(t, []*watcher{behind}, turns.due(), "a watch whose answer was full does not pause")

		time.Sleep(2 * maxPause)
		waited, _ = news(100, 1)
		require.Zero(t, waited[99], "after a rest nobody waits")
		time.Sleep(2 * maxPause)
		waited, _ = news(1, 2)
		require.LessOrEqual(t, waited[0], answerPause, "one busy watch waits next to nothing")
	})
}
