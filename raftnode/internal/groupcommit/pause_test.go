package groupcommit

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// The same callers write at the same times, but only some of them read in between.
func TestEntriesPauseForCallersThatMostlyRead(t *testing.T) {
	mix := func(between func(*traffic, *rand.Rand)) *traffic {
		return simulate(t, 32, func(tr *traffic, r *rand.Rand) {
			for r.IntN(10) > 0 {
				between(tr, r)
			}
			tr.write()
		})
	}
	reading := mix(func(tr *traffic, r *rand.Rand) { tr.read(r, batchTime) })
	sleeping := mix(func(_ *traffic, r *rand.Rand) { time.Sleep(around(r, batchTime)) })
	require.Greater(t, reading.perEntry(), 1.7*sleeping.perEntry())
	require.Less(t, sleeping.mean(), 2*batchTime)
	require.Less(t, reading.mean(), 3*batchTime)
}

// Nobody comes late in a pause, so that it would only make each write take three times as long.
func TestWritersInALoopAreHardlyHeldForReads(t *testing.T) {
	for _, writers := range []int{1, 2, 4, 2 * loopCallers} {
		tr := simulate(t, writers, func(tr *traffic, r *rand.Rand) {
			tr.write()
			tr.reads.Add(100)
			time.Sleep(around(r, batchTime/50))
		})
		require.Less(t, tr.mean(), batchTime*12/10, writers)
	}
}

func TestRareWritesAreHardlyHeldForReads(t *testing.T) {
	tr := simulate(t, 1, func(tr *traffic, r *rand.Rand) {
		go tr.write()
		tr.reads.Add(100)
		time.Sleep(around(r, 5*batchTime))
	})
	require.Less(t, tr.mean(), batchTime*13/10)
}

func TestWhenEntriesPause(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		reads             uint64
		proposals, queued int
		large             bool
		took, want        time.Duration
	}{
		"as many reads as writes": {reads: 4, proposals: 4, took: time.Millisecond / 2, want: time.Millisecond},
		"after a slow entry":      {reads: 4, proposals: 4, took: time.Minute, want: pauseLongest},
		"another write waits":     {reads: 4, proposals: 1, queued: 1, took: time.Minute, want: pauseLongest},
		"fewer reads":             {reads: 3, proposals: 4, took: time.Millisecond},
		"a lone write":            {reads: 100, proposals: 1, took: time.Millisecond},
		"a large entry":           {reads: 100, proposals: 4, large: true, took: time.Millisecond},
	} {
		p := readPause{reads: 1000}
		require.Equal(t, c.want > 0, p.completed(1000+c.reads, c.proposals, c.queued, !c.large, c.took, now), name)
		require.Equal(t, c.want, p.hold(now), name)
	}
}

func TestEntriesPauseOnlyOnContendedProcessors(t *testing.T) {
	for _, contended := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			d := newFakeQueue()
			d.lead(3)
			d.CPUContended, d.Reads = func() bool { return contended }, func() uint64 { return 100 }
			d.submit(commandsOf(1, 10), false)
			d.dispatchAll()
			time.Sleep(batchTime)
			d.submit(commandsOf(2, 10), false)
			d.commit(t, 0, 10, 1)
			require.Equal(t, contended, d.dispatchAll() > 0)
			time.Sleep(pauseLongest)
			require.Zero(t, d.dispatchAll())
			require.Len(t, d.entries, 2)
		})
	}
}
