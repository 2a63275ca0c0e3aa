package etcdapi

import (
	"math/rand/v2"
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
		require.Equal(t, 100, together)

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

// Busy watches begin at different times, beside others that have news now and then.
func TestBusyWatchesShareRoundsAndRestedOnesDoNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const busy, step, length = 100, answerPause, 40 * maxPause
		turns, watches, random := newTurns(&pace{}), make([]watcher, 2*busy), rand.New(rand.NewPCG(1, 2))
		deadline, answered := map[*watcher]time.Time{}, map[*watcher]time.Time{}
		rounds := map[time.Time]int{} // how many busy ones each had, in the second half
		for at := time.Duration(0); at < length; at += step {
			time.Sleep(step)
			synctest.Wait()
			now := time.Now()
			for i := range watches {
				w := &watches[i]
				if w.id = int64(i); deadline[w].IsZero() && (i < busy && i < int(at/step) || random.IntN(80) == 0) {
					if deadline[w] = now.Add(maxPause); now.Sub(answered[w]) >= maxPause {
						deadline[w] = now
					}
					turns.wake(w)
				}
			}
			select {
			case <-turns.woken:
			case <-turns.timer.C:
			default:
				continue
			}
			for _, w := range turns.due() {
				require.Contains(t, deadline, w, "a turn without news")
				delete(deadline, w)
				if answered[w] = now; w.id < busy && at >= length/2 {
					rounds[now]++
				}
			}
			for w, by := range deadline {
				if !now.Before(by) {
					t.Fatalf("watch %d still waits at %v", w.id, at)
				}
			}
		}
		require.Len(t, rounds, int(length/2/maxPause))
		for _, watches := range rounds {
			require.Equal(t, busy, watches)
		}
	})
}

// pass waits for the next turns, and has each of these watches sent so many events. It returns the watches.
func pass(turns *turns, events func(*watcher) int) (due []*watcher) {
	for len(due) == 0 {
		select {
		case <-turns.woken:
		case <-turns.timer.C:
		}
		due = turns.due()
		for _, w := range due {
			turns.sent(w, events(w))
		}
		turns.answered(due)
	}
	return due
}

func TestOnlyAFloodOfEventsLengthensThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns, watches := newTurns(&pace{}), make([]watcher, 100)
		// pauseAt returns the time between two rounds after some twenty, with so many events a second for each watch.
		pauseAt := func(rate float64) (pause time.Duration) {
			for range 20 {
				last := time.Now()
				for i := range watches {
					turns.wake(&watches[i])
				}
				require.Len(t, pass(&turns, func(*watcher) int { return 1 + int(rate*time.Since(last).Seconds()) }), len(watches))
				pause = time.Since(last)
			}
			return pause
		}
		require.Equal(t, maxPause, pauseAt(2400))
		require.Equal(t, maxEventsPause, pauseAt(4000))
		require.Equal(t, maxPause, pauseAt(100), "the flood is over")
		require.Equal(t, maxEventsPause, pauseAt(1e6))

		rested := &watcher{}
		turns.wake(&watches[0])
		turns.wake(rested)
		require.Equal(t, []*watcher{rested}, turns.due(), "it does not wait for the round")
	})
}

// A round of a client that is slow to read takes longer than maxPause. Its watches have not rested meanwhile.
func TestALongPauseHoldsAfterASlowRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns, w, began := newTurns(&pace{}), &watcher{}, time.Now()
		flood := func(*watcher) int {
			time.Sleep((maxPause + maxEventsPause) / 2)
			return 1e6
		}
		turns.wake(w)
		pass(&turns, flood)
		turns.wake(w)
		pass(&turns, flood)
		require.Equal(t, maxEventsPause, w.turn.last.Sub(began))
	})
}

func TestAFloodPutsOffNoRoundThatOthersWaitFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns, waits, behind, rested := newTurns(&pace{}), &watcher{}, &watcher{}, &watcher{}
		one, flood := func(*watcher) int { return 1 }, func(*watcher) int { return 1e6 }
		turns.wake(waits)
		pass(&turns, one)
		turns.soon(behind)
		require.Equal(t, []*watcher{behind}, pass(&turns, flood), "one that catches up begins no pause")
		turns.wake(waits)
		turns.wake(rested)
		require.Equal(t, []*watcher{rested}, pass(&turns, flood))
		began := time.Now()
		require.Equal(t, []*watcher{waits}, pass(&turns, one))
		require.Equal(t, answerPause, time.Since(began))
	})
}

func TestAWatchThatCatchesUpLengthensNoPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns, live, behind := newTurns(&pace{}), &watcher{}, &watcher{}
		events := map[*watcher]int{live: 1, behind: 1e6}
		turns.soon(behind)
		turns.wake(live)
		require.Len(t, pass(&turns, func(w *watcher) int { return events[w] }), 2)
		require.Equal(t, answerPause, time.Until(live.turn.next))
	})
}
