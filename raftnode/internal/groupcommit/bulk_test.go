package groupcommit

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

func TestSmallWritesDoNotWaitForQueuedLargeOnes(t *testing.T) {
	for name, c := range map[string]struct{ commands, size, inFlight int }{
		"many commands": {4 * maxBatchCommands, 10, MaxInFlight},
		"large values":  {1, maxBatchBytes, MaxInFlight},
		"huge commands": {1, maxBulkBytesInFlight, 1},
	} {
		for _, leads := range []bool{true, false} {
			d := newFakeQueue()
			d.Queue.InFlight, d.MaxBytes, d.leaderIs = MaxInFlight, 1<<30, "n2"
			if leads {
				d.lead(3)
			}
			submit := func(commands, size int) *Proposal {
				p, problem := d.submit(commandsOf(commands, size), false)
				require.Nil(t, problem)
				d.dispatchAll()
				return p
			}
			sent := func() int { return len(d.entries) + len(d.sent) }
			complete := func(i int) {
				if leads {
					var e trivetpb.Entry
					require.NoError(t, e.UnmarshalVT(d.entries[i].Data))
					d.commit(t, i, uint64(10+i), len(e.Commands))
				} else {
					d.Forwarded(d.sent[i], okResults(d.sent[i].count), nil, nil)
				}
				d.dispatchAll()
			}
			var last *Proposal
			for range 4 {
				last = submit(c.commands, c.size)
			}
			require.Equal(t, c.inFlight, sent(), name)
			small := submit(1, 10)
			for i := range c.inFlight + 1 {
				complete(i)
			}
			require.Zero(t, small.open, name)

			for i := c.inFlight + 1; last.open > 0; i++ {
				require.Less(t, i, 100, "%s: small writes starve the large ones", name)
				submit(1, 10)
				complete(i)
			}
		}
	}
}

func TestASmallWriteWaitsForFewBatchesBehindABacklogOfAnySize(t *testing.T) {
	for size := 512; size < 2*maxBatchBytes; size += size / 2 {
		for _, way := range []string{"leader", "follower", "forwarded"} {
			d := newFakeQueue()
			d.Queue.InFlight, d.MaxBytes, d.leaderIs = MaxInFlight, 1<<30, "n2"
			if way != "follower" {
				d.lead(3)
			}
			submit := func(size int, forwarded bool) *Proposal {
				p, problem := d.submit(commandsOf(1, size), forwarded)
				require.Nil(t, problem)
				return p
			}
			completed := 0
			completeOne := func() {
				if d.dispatchAll(); way == "follower" {
					d.Forwarded(d.sent[completed], okResults(d.sent[completed].count), nil, nil)
				} else {
					var e trivetpb.Entry
					require.NoError(t, e.UnmarshalVT(d.entries[completed].Data))
					d.commit(t, completed, uint64(10+completed), len(e.Commands))
				}
				completed++
			}
			var last *Proposal
			for i := range 32 * maxBatchBytes / size {
				last = submit(size+i%2*size/2, false)
			}
			d.dispatchAll()
			small := submit(10, false)
			if way == "forwarded" && size >= bulkBytes {
				small = submit(maxBatchBytes, true) // the full batch of a follower, for which its small writes wait
			}
			for small.open > 0 {
				require.LessOrEqual(t, completed, 2*MaxInFlight+1, "%s, behind writes of %d bytes", way, size)
				completeOne()
			}
			for last.open > 0 {
				require.Less(t, completed, 200, "%s: small writes starve those of %d bytes", way, size)
				submit(10, false)
				completeOne()
			}
		}
	}
}

// Small writes that once had to wait would otherwise keep all later ones from overtaking.
func TestMoreSmallWritesThanFitInABatchStillOvertakeABacklog(t *testing.T) {
	for _, burst := range []int{maxBatchCommands / 2, 3 * maxBatchCommands} {
		d := newFakeQueue()
		d.Queue.InFlight, d.MaxBytes = MaxInFlight, 1<<30
		d.lead(3)
		submit := func(n, size int) (last *Proposal) {
			for range n {
				var problem *trivetpb.Problem
				last, problem = d.submit(commandsOf(1, size), false)
				require.Nil(t, problem)
			}
			return last
		}
		completed := 0
		completeOne := func() {
			d.dispatchAll()
			var e trivetpb.Entry
			require.NoError(t, e.UnmarshalVT(d.entries[completed].Data))
			d.commit(t, completed, uint64(10+completed), len(e.Commands))
			completed++
		}
		large := submit(64, 100_000)
		d.dispatchAll()
		for small := submit(burst, 10); small.open > 0; completeOne() {
			require.LessOrEqual(t, completed, 2*(MaxInFlight+1+burst/maxBatchCommands), "%d small writes", burst)
		}
		for ; large.open > 0; completeOne() {
			require.Less(t, completed, 100, "small writes starve the large ones")
			submit(burst, 10)
		}
	}
}

// The state machine refuses a command whose seq is too far ahead of its session's ack.
func TestPendingForwardKeepsUnackedSessionSequenceNumbersWithinTheLimit(t *testing.T) {
	const maxOpenSeqs = 65_536 // the store's maxOpenSeqs
	d := newFakeQueue()
	d.Queue.InFlight, d.MaxBytes, d.leaderIs = MaxInFlight, 1<<30, "n2"
	small, delivered := commandsOf(bulkCommands-1, 10), 1
	submit := func(commands [][]byte) *Proposal {
		p, problem := d.submit(commands, false)
		require.Nil(t, problem)
		d.dispatchAll()
		return p
	}
	respondToSmall := func() {
		for ; delivered < len(d.sent); delivered++ {
			d.Forwarded(d.sent[delivered], okResults(d.sent[delivered].count), nil, nil)
			d.dispatchAll()
		}
	}
	submit(commandsOf(1, maxBatchBytes)) // it waits behind other large writes at the leader
	var last *Proposal
	for i := range maxOpenSeqs/len(small) + 2 {
		last = submit(small)
		require.LessOrEqual(t, d.session.last-d.session.acked, uint64(maxOpenSeqs))
		if respondToSmall(); i < 50 {
			require.Zero(t, last.open, "small writes pass the large one")
		}
	}
	d.Forwarded(d.sent[0], okResults(1), nil, nil)
	d.dispatchAll()
	respondToSmall()
	require.Zero(t, last.open)
}
