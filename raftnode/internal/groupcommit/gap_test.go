package groupcommit

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/trivetpb"
)

// withAndWithoutReads simulates the same callers twice. Their reads are counted only the first time, so that the second has no gaps.
func withAndWithoutReads(t *testing.T, callers int, caller func(tr *traffic, r *rand.Rand, read func())) (with, without *traffic) {
	with = simulate(t, callers, func(tr *traffic, r *rand.Rand) { caller(tr, r, func() { tr.reads.Add(1) }) })
	without = simulate(t, callers, func(tr *traffic, r *rand.Rand) { caller(tr, r, func() {}) })
	return with, without
}

func TestGapsGatherTheWritesOfCallersThatMostlyRead(t *testing.T) {
	with, without := withAndWithoutReads(t, 32, func(tr *traffic, r *rand.Rand, read func()) {
		for r.IntN(10) > 0 {
			time.Sleep(around(r, batchTime))
			read()
		}
		tr.write()
	})
	require.Greater(t, with.perEntry(), 1.5*without.perEntry())
	require.Less(t, with.mean(), 3*batchTime)
}

// Callers that read a key and write it are all in one entry anyway. A gap would only hold them up.
func TestGapsSpareWritersInALoop(t *testing.T) {
	for _, writers := range []int{1, 4, loopCallers - 1, 2 * loopCallers} {
		for _, away := range []time.Duration{batchTime / 50, batchTime} {
			with, without := withAndWithoutReads(t, writers, func(tr *traffic, r *rand.Rand, read func()) {
				time.Sleep(away + around(r, away/10))
				read()
				tr.write()
			})
			require.Greater(t, with.writes, without.writes*9/10, "%d writers, away for %v", writers, away)
		}
	}
}

func TestGapsSpareRareWrites(t *testing.T) {
	with, without := withAndWithoutReads(t, 1, func(tr *traffic, r *rand.Rand, read func()) {
		read()
		go tr.write()
		time.Sleep(around(r, 5*batchTime))
	})
	require.Less(t, with.mean(), without.mean()*11/10)
}

// completion is an entry that completes at a leader.
type completion struct {
	uncontended         bool
	reads               uint64 // since the entry before
	proposals, commands int    // in the entry, and in each of these
	queued              int
	took                time.Duration
}

// play returns the queue right after the completion. It must be called in virtual time.
func (c completion) play(t *testing.T) *fakeQueue {
	d := newFakeQueue()
	d.lead(3)
	d.CPUContended = func() bool { return !c.uncontended }
	reads := uint64(1000)
	d.Reads = func() uint64 { return reads }
	d.submit(commandsOf(1, 10), false)
	d.dispatchAll()
	d.commit(t, 0, 10, 1)

	reads += c.reads
	for range c.proposals {
		d.submit(commandsOf(c.commands, 10), false)
	}
	d.dispatchAll()
	time.Sleep(c.took)
	for range c.queued {
		d.submit(commandsOf(1, 10), false)
	}
	d.commit(t, 1, 11, c.proposals*c.commands)
	return d
}

func TestWhenThereIsAGap(t *testing.T) {
	const took = gapMost / 4
	for name, c := range map[string]struct {
		completion
		want time.Duration
	}{
		"as many reads as writes": {completion{false, 4, 4, 1, 1, took}, gapTimes * took},
		"after a slow entry":      {completion{false, 4, 4, 1, 1, time.Minute}, gapMost},
		"free processors":         {completion{true, 4, 4, 1, 1, took}, 0},
		"fewer reads":             {completion{false, 3, 4, 1, 1, took}, 0},
		"no write came":           {completion{false, 4, 4, 1, 0, took}, 0},
		"a large entry":           {completion{false, 4, 2, largeProposal / 2, 1, took}, 0},
		"a single client":         {completion{false, 4, 1, 4, 1, took}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := c.play(t)
			left := d.dispatchAll()
			if d.heldFor != &d.gap {
				left = 0
			}
			require.Equal(t, c.want, left, name)
		})
	}
}

func TestTheEndOfAGap(t *testing.T) {
	for name, end := range map[string]func(*fakeQueue){
		"its time":   func(*fakeQueue) { time.Sleep(gapMost) },
		"a new term": func(d *fakeQueue) { d.lead(4) },
		"the member stops": func(d *fakeQueue) {
			d.Close(&trivetpb.Problem{Code: trivetpb.Code_DRAINING})
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := completion{reads: 4, proposals: 4, commands: 1, queued: 1, took: time.Minute}.play(t)
			require.Equal(t, gapMost, d.dispatchAll(), name)
			end(d)
			require.Zero(t, d.dispatchAll(), name)
			require.Len(t, d.entries, 3, name)
		})
	}
}

// With two entries under way, the second completes during the gap after the first.
func TestAGapIsNotMadeLonger(t *testing.T) {
	var g entryGap
	now := time.Now()
	g.completed(10, 2, 1, time.Minute, now)
	g.completed(20, 2, 1, time.Minute, now.Add(gapMost/2))
	require.Equal(t, gapMost, g.hold(now))
}

// gapsOf returns after which of some entries there is a gap. Each has so many proposals, and so many came beside it.
func gapsOf(g *entryGap, proposals int, queued ...int) (gaps []bool) {
	for _, n := range queued {
		now := time.Now()
		g.completed(g.reads+1000, proposals, n, time.Millisecond, now)
		gaps = append(gaps, g.waits())
		g.hold(now.Add(gapMost))
	}
	return gaps
}

func TestGapsGoOnWhileWritesKeepComing(t *testing.T) {
	require.Equal(t, []bool{true, true, true, false}, gapsOf(&entryGap{}, gapShare, 1, 1, 0, 0), "one that paid is worth two in vain")
	require.Equal(t, []bool{true, false}, gapsOf(&entryGap{}, gapShare+1, 1, 1), "too few came")

	g := &entryGap{rested: delayRest}
	require.NotContains(t, gapsOf(g, 2, slices.Repeat([]int{1}, gapCreditMost)...), false)
	require.Zero(t, g.rested, "gaps that lasted make the next rest short")
}

func TestGapsInVainBecomeRare(t *testing.T) {
	g := &entryGap{}
	gapsOf(g, 100, slices.Repeat([]int{1}, 4*delayRest)...)
	gaps := gapsOf(g, 100, slices.Repeat([]int{1}, delayRest+1)...)
	require.Len(t, slices.DeleteFunc(gaps, func(gap bool) bool { return !gap }), 1)
}
