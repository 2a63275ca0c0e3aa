package groupcommit

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// deferring returns n results, of which all but the first applied are deferrals.
func deferring(n, applied int) []*trivetpb.Result {
	results := okResults(n)
	for i := applied; i < n; i++ {
		results[i].Problem = trivetpb.NewDeferral()
	}
	return results
}

func TestDeferredCommandsHaveBoundedRetriesAndBlockNoOthers(t *testing.T) {
	const commands, perEntry = 1000, 10
	d := newFakeQueue()
	d.leaderIs = "n2"
	large, _ := d.submit(commandsOf(commands, 30), false)
	d.dispatchAll()
	d.Forwarded(d.sent[0], deferring(commands, perEntry), nil, nil)
	require.EqualValues(t, commands, d.session.acked, "deferred commands hold no seq")
	logged := commands
	for large.open > 0 {
		d.sent = nil
		small, _ := d.submit(commandsOf(1, 30), false)
		d.dispatchAll()
		require.NotEmpty(t, d.sent)
		for i := 0; i < len(d.sent); i++ {
			logged += d.sent[i].count
			d.Forwarded(d.sent[i], deferring(d.sent[i].count, perEntry), nil, nil)
			if small.open > 0 {
				d.dispatchAll()
			}
		}
		require.Zero(t, small.open)
		require.LessOrEqual(t, len(d.sent), 3)
	}
	require.Less(t, logged, 4*commands)
	for _, r := range large.results {
		require.Nil(t, r.Problem)
	}
	require.True(t, d.Idle())
}

func TestAbandonedDeferredCommandsAreReportedAsNotApplied(t *testing.T) {
	d := newFakeQueue()
	d.lead(3)
	timedOut, _ := d.submit(commandsOf(1, 30), false)
	stopped, _ := d.submit(commandsOf(1, 30), false)
	forwarded, _ := d.submit(commandsOf(2, 30), true)
	d.dispatchAll()
	d.commitWith(0, 6, deferring(4, 0))
	require.True(t, forwarded.results[0].Problem.IsDeferral(), "its origin proposes it again")

	done, cancel := context.WithCancel(t.Context())
	cancel()
	p := d.Wait(done, timedOut)[0].Problem
	require.Equal(t, trivetpb.Code_TIMEOUT, p.Code)
	require.False(t, p.Unknown)
	d.Abandon(&trivetpb.Problem{Code: trivetpb.Code_DRAINING})
	require.Equal(t, trivetpb.Code_DRAINING, stopped.results[0].Problem.GetCode())
	require.True(t, d.Idle())
}

func TestADeferredCommandThatMayHaveBeenAppliedKeepsItsSeq(t *testing.T) {
	d := newFakeQueue()
	d.lead(3)
	p, _ := d.submit(commandsOf(1, 30), false)
	p.commands[0].maybeApplied = true
	d.dispatchAll()
	d.commitWith(0, 6, deferring(1, 0))
	d.dispatchAll()
	require.Equal(t, d.command(t, 0, 0).Seq, d.command(t, 1, 0).Seq)
}

func TestNoDeferredProposalStarvesAmongCompetingCallers(t *testing.T) {
	for callers := 2; callers <= 12; callers++ {
		d := newFakeQueue()
		d.leaderIs = "n2"
		proposals, since := make([]*Proposal, callers), make([]int, callers)
		for entry := range 20 * callers {
			for i, p := range proposals {
				if p == nil || p.open == 0 {
					proposals[i], _ = d.submit(commandsOf(1, 30), false)
					since[i] = entry
				}
				require.LessOrEqual(t, entry-since[i], 3*callers, "caller %d of %d starves", i, callers)
			}
			d.dispatchAll()
			// Each command fills an entry, and its first attempt comes after another member's.
			g, applied := d.sent[entry], 0
			if g == d.deferred.inFlight {
				applied = 1
			}
			d.Forwarded(g, deferring(g.count, applied), nil, nil)
		}
	}
}

func TestDeferredForwardedCommandGoesFirstInTheNextEntry(t *testing.T) {
	d := newFakeQueue()
	d.lead(3)
	d.submit(commandsOf(1, 30), false)
	forwarded, _ := d.submit(commandsOf(1, 30), true)
	d.dispatchAll()
	d.submit(commandsOf(1, 30), false)
	d.commitWith(0, 6, deferring(2, 1))
	d.dispatchAll()
	d.commitWith(1, 7, deferring(2, 1))
	require.Zero(t, forwarded.open)
	require.Nil(t, forwarded.results[0].Problem)
}

// During a backlog of overdue keys, even the first command of an entry can be deferred many times.
func TestForwardedCommandDeferredAtTheStartOfAnEntryIsReturnedToItsSender(t *testing.T) {
	d := newFakeQueue()
	d.lead(3)
	forwarded, _ := d.submit(commandsOf(1, 30), true)
	d.dispatchAll()
	d.commitWith(0, 6, deferring(1, 0))
	require.Zero(t, forwarded.open)
	require.True(t, forwarded.results[0].Problem.IsDeferral())
}

func TestACommandThatStaysDeferredStarvesNoOther(t *testing.T) {
	d := newFakeQueue()
	d.leaderIs = "n2"
	d.submit(commandsOf(1, 30), false)
	other, _ := d.submit(commandsOf(1, 30), false)
	for entry := 0; other.open > 0; entry++ {
		require.Less(t, entry, 4)
		d.dispatchAll()
		g, applied := d.sent[entry], 0
		if g.segments[0].p == other {
			applied = 1
		}
		d.Forwarded(g, deferring(g.count, applied), nil, nil)
	}
}
