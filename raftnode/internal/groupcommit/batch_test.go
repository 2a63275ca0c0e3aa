package groupcommit

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/logentry"
)

func TestBatchesAreBounded(t *testing.T) {
	for _, c := range []struct {
		name           string
		commands, size int
		groups         []int // commands in each
	}{
		{"one alone", 1, 10, []int{1}},
		{"what fits goes together", 1024, 10, []int{1024}},
		{"too many", 2500, 10, []int{1024, 1024, 452}},
		{"too large", 600, 1000, []int{253, 253, 94}},
		{"one larger than a group goes alone", 2, 300 << 10, []int{1, 1}},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newFakeQueue()
			d.lead(3)
			p, problem := d.submit(commandsOf(c.commands, c.size), false)
			require.Nil(t, problem)
			d.dispatchAll()
			require.Len(t, d.entries, len(c.groups))
			for i, n := range c.groups {
				var e trivetpb.Entry
				l := d.entries[i]
				l.Term = 3
				m, err := logentry.Decode(&l)
				require.NoError(t, err)
				require.Equal(t, logentry.Meta{Term: 3, Proposer: 7, Seq: uint64(i + 1)}, m)
				require.NoError(t, e.UnmarshalVT(l.Data))
				require.Len(t, e.Commands, n)
				d.commit(t, i, uint64(10+i), n)
			}
			<-p.done
			require.True(t, d.Idle())
			require.Zero(t, d.bytes.Total())
		})
	}
}

func TestEntriesInFlightAreLimited(t *testing.T) {
	d := newFakeQueue()
	d.lead(3)
	for range 10 {
		_, problem := d.submit(commandsOf(1, maxBatchBytes), false)
		require.Nil(t, problem, "bytes are not what is bounded here")
		d.dispatchAll()
		d.bytes.Add("", -d.bytes.Total())
	}
	require.Len(t, d.entries, MaxInFlightFar)
	d.bytes.Add("", 1<<30)
	d.commit(t, 0, 10, 1)
	d.dispatchAll()
	require.Len(t, d.entries, MaxInFlightFar+1)
}

// A few proposals do not take the free slot while a large batch is in flight. They wait until they are as many,
// or that batch completes. This applies to entries and to forwarded batches.
func TestSmallBatchWaitsBehindALargerOne(t *testing.T) {
	for _, leads := range []bool{true, false} {
		d := newFakeQueue()
		d.leaderIs = "n2"
		if leads {
			d.lead(3)
		}
		submit := func(proposals int) {
			for range proposals {
				_, problem := d.submit(commandsOf(2, 10), false)
				require.Nil(t, problem)
			}
			d.dispatchAll()
		}
		groups := func() (sizes []int) {
			for i := range d.entries {
				var e trivetpb.Entry
				require.NoError(t, e.UnmarshalVT(d.entries[i].Data))
				sizes = append(sizes, len(e.Commands)/2)
			}
			for _, g := range d.sent {
				sizes = append(sizes, g.count/2)
			}
			return sizes
		}
		land := func(i int) {
			if leads {
				d.commit(t, i, uint64(10+i), 2*groups()[i])
			} else {
				d.Forwarded(d.sent[i], okResults(d.sent[i].count), nil, nil)
			}
			d.dispatchAll()
		}
		for range 5 {
			d.submit(commandsOf(2, 10), false)
		}
		d.dispatchAll()
		submit(4)
		require.Equal(t, []int{5}, groups(), "fewer wait")
		submit(1)
		require.Equal(t, []int{5, 5}, groups(), "as many go")
		submit(1)
		submit(3)
		land(0)
		require.Equal(t, []int{5, 5}, groups(), "the other is under way")
		land(1)
		require.Equal(t, []int{5, 5, 4}, groups(), "nothing is under way")
		land(2)
		submit(1)
		submit(1)
		require.Equal(t, []int{5, 5, 4, 1, 1}, groups(), "one goes beside one")
	}
}

// If the last batch was shared, runnable callers get to propose before the next one is formed.
func TestDispatcherYieldsToRunnableCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newFakeQueue()
		d.lead(3)
		submit := func() {
			_, problem := d.submit(commandsOf(1, 10), false)
			require.Nil(t, problem)
		}
		others := 0
		d.yield.Shared = 2
		d.yield.GiveWay = func() {
			for ; others > 0; others-- {
				submit()
			}
		}
		stop := make(chan struct{})
		go d.Dispatch(stop)
		for entry, alone := range []bool{false, true} {
			synctest.Wait()
			others = 7
			if alone {
				d.yield.Shared = 1
			}
			submit()
			synctest.Wait()
			var e trivetpb.Entry
			require.NoError(t, e.UnmarshalVT(d.entries[entry].Data))
			require.Len(t, e.Commands, map[bool]int{false: 8, true: 1}[alone])
			d.commit(t, entry, uint64(10+entry), len(e.Commands))
		}
		close(stop)
		synctest.Wait()
	})
}

// Entries are in flight up to the limit, and the commands that queue up meanwhile form one batch.
func TestCommandsAreBatchedWhileEntriesAreInFlight(t *testing.T) {
	for most := 1; most < 5; most++ {
		d := newFakeQueue()
		d.Queue.InFlight = most
		d.lead(3)
		for range most + 3 {
			d.submit(commandsOf(1, 10), false)
			d.dispatchAll()
		}
		require.Len(t, d.entries, most)
		d.commit(t, 0, 10, 1)
		d.dispatchAll()
		require.Len(t, d.entries, most+1)
		require.Equal(t, 3, d.Queue.entries[d.lastSeq].count, "what waited goes together")
	}
}
