package groupcommit

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// counted returns how far the replicated clock advances in the given time.
func (d *fakeQueue) counted(passes time.Duration) time.Duration {
	before := d.Leading().Now()
	time.Sleep(passes) // virtual
	return time.Duration(d.Leading().Now()-before) * time.Millisecond
}

func TestReplicatedClockAdvancesDuringSlowCommitsButNotDuringStalls(t *testing.T) {
	for name, seconds := range map[string]struct{ latencies, counted []time.Duration }{
		"healthy":            {[]time.Duration{0, 1, 0, 1}, []time.Duration{0, 1, 0, 1}},
		"repeated stalls":    {[]time.Duration{15, 15, 0, 15}, []time.Duration{1, 1, 0, 1}},
		"steadily slow":      {[]time.Duration{3, 3, 3, 4, 3}, []time.Duration{1, 1, 3, 4, 3}},
		"slow, then stalled": {[]time.Duration{2, 2, 60}, []time.Duration{1, 1, 3}},
		"too slow to renew":  {[]time.Duration{60, 60, 60}, []time.Duration{1, 1, 5}},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := newFakeQueue()
			d.lead(3)
			for i, latency := range seconds.latencies {
				d.entries = nil
				for range 3 {
					d.ProposeIn(d.Leading(), nil)
				}
				d.dispatchAll()
				require.Equal(t, seconds.counted[i]*time.Second, d.counted(latency*time.Second), "%s, round %d", name, i)
				before := d.Leading().Now()
				for e := range d.entries {
					d.commit(t, e, uint64(6+3*i+e), 1)
				}
				require.Equal(t, before, d.Leading().Now(), "the clock does not catch up")
			}
			require.Equal(t, time.Hour, d.counted(time.Hour), "no entry is expected")
		})
	}
}

// A paused process proposes nothing, so only the missing tick reveals the pause.
func TestReplicatedClockStopsWhileTheProcessIsPaused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newFakeQueue()
		d.NextTick = func() (uint64, bool) { return d.highestClockMS + 500, true }
		d.lead(3)
		for i := range 3 {
			require.InDelta(t, 1500*time.Millisecond, d.counted(time.Minute), float64(time.Millisecond))
			d.ProposeExpire(d.Leading(), nil)
			d.dispatchAll()
			d.commit(t, i, uint64(6+i), 1)
		}
	})
}

func TestQueuedExpireCommandIsProposedOnceAStalledEntryCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, proposed := newFakeQueue(), make(chan raft.Log, 2)
		d.Apply = func(l raft.Log) { proposed <- l }
		d.NextTick = func() (uint64, bool) { return 0, true }
		d.lead(3)
		go d.Dispatch(t.Context().Done())
		time.Sleep(time.Minute) // virtual
		d.ProposeIn(d.Leading(), nil)
		d.ProposeExpire(d.Leading(), nil)
		d.entries = append(d.entries, <-proposed)
		time.Sleep(time.Minute) // virtual
		require.Empty(t, proposed)
		d.commit(t, 0, 6, 1)
		time.Sleep(2 * time.Millisecond) // virtual
		require.Len(t, proposed, 1)
	})
}
