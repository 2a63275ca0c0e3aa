package groupcommit

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/logentry"
	"trivet/raftnode/internal/peer"
)

// fakeQueue is a Queue that appends its entries and forwards to lists.
type fakeQueue struct {
	*Queue
	entries  []raft.Log
	sent     []*Batch
	sentTo   []string
	leaderIs string
}

func newFakeQueue() *fakeQueue {
	d := &fakeQueue{}
	d.Queue = New(context.Background(), Config{
		Self: "n1", MaxBytes: 1 << 20, InFlight: MaxInFlightFar,
		Made:    func(int, int) {},
		Apply:   func(l raft.Log) { d.entries = append(d.entries, l) },
		Forward: func(to string, g *Batch) { d.sent, d.sentTo = append(d.sent, g), append(d.sentTo, to) },
		Leader:  func() string { return d.leaderIs },
	})
	d.boot, d.session = 7, &session{id: 77}
	return d
}

// submit submits commands as a local caller, or as another member.
func (d *fakeQueue) submit(commands [][]byte, forwarded bool) (*Proposal, *trivetpb.Problem) {
	p := make([]Command, len(commands))
	for i, c := range commands {
		p[i].Data = c
		if forwarded {
			p[i].Kind = Identified
		}
	}
	return d.Queue.Submit(p, forwarded)
}

func (d *fakeQueue) lead(term uint64) {
	d.leaderIs = "n1"
	d.marked = term
	d.Serve(&Leadership{Term: term, Start: 5, ClockMS: 1000, Since: time.Now()})
}

// commandsOf returns distinct commands of about the given size.
func commandsOf(n, size int) [][]byte {
	out := make([][]byte, n)
	for i := range out {
		value := make([]byte, max(0, size-20))
		c := putCommand(fmt.Sprintf("%06d", i), string(value))
		out[i], _ = c.MarshalVT()
		for len(out[i]) < size { // lengths of lengths
			value = append(value, 0)
			out[i], _ = putCommand(fmt.Sprintf("%06d", i), string(value)).MarshalVT()
		}
	}
	return out
}

// command decodes a command of an entry.
func (d *fakeQueue) command(t *testing.T, entry, i int) *trivetpb.Command {
	t.Helper()
	var e trivetpb.Entry
	require.NoError(t, e.UnmarshalVT(d.entries[entry].Data))
	return e.Commands[i]
}

func okResults(n int) []*trivetpb.Result {
	out := make([]*trivetpb.Result, n)
	for i := range out {
		out[i] = &trivetpb.Result{Revision: uint64(i + 1)}
	}
	return out
}

// commit stores and applies an entry, as raft would.
func (d *fakeQueue) commit(t *testing.T, i int, index uint64, n int) {
	t.Helper()
	d.commitWith(i, index, okResults(n))
}

func (d *fakeQueue) commitWith(i int, index uint64, results []*trivetpb.Result) {
	l := d.entries[i]
	l.Index = index
	d.Storing([]*raft.Log{&l})
	d.Applied(&l, results)
}

func TestEntryIsTheProtobufOfItsCommands(t *testing.T) {
	d := newFakeQueue()
	d.lead(3)
	a, b := putCommand("a", "1"), putCommand("b", "2")
	var encoded [][]byte
	for _, c := range []*trivetpb.Command{a, b} {
		e, err := c.MarshalVT()
		require.NoError(t, err)
		encoded = append(encoded, e)
	}
	_, problem := d.submit(encoded, false)
	require.Nil(t, problem)
	d.dispatchAll()
	var e trivetpb.Entry
	require.NoError(t, e.UnmarshalVT(d.entries[0].Data))
	require.GreaterOrEqual(t, e.ClockMs, uint64(1000))
	a.Session, a.Seq = 77, 1
	b.Session, b.Seq = 77, 2
	require.Equal(t, (&trivetpb.Entry{ClockMs: e.ClockMs, Commands: []*trivetpb.Command{a, b}}).String(), e.String())
}

func TestQueueIsBoundedByBytes(t *testing.T) {
	d := newFakeQueue()
	_, problem := d.submit(commandsOf(1, 2<<20), false)
	require.Nil(t, problem, "one alone is always taken")
	_, problem = d.submit(commandsOf(1, 1), false)
	require.Equal(t, trivetpb.Code_OVERLOADED, problem.GetCode())
	require.False(t, problem.Unknown)
}

func TestTimeoutWithdrawsAQueuedCommandButLeavesAnInFlightOutcomeUnknown(t *testing.T) {
	d := newFakeQueue()
	d.lead(3)
	under, _ := d.submit(commandsOf(1, 10), false)
	d.dispatchAll()
	d.lead(3)
	waits, _ := d.submit(commandsOf(1, 10), false)
	over, cancel := context.WithCancel(t.Context())
	cancel()
	require.True(t, d.Wait(over, under)[0].Problem.Unknown)
	p := d.Wait(over, waits)[0].Problem
	require.Equal(t, trivetpb.Code_TIMEOUT, p.Code)
	require.False(t, p.Unknown)
	d.dispatchAll()
	require.Len(t, d.entries, 1, "what was withdrawn is not proposed")
	d.commit(t, 0, 10, 1)
	require.True(t, d.Idle())
	require.Zero(t, d.bytes.Total())
}

func TestDeposedLeadersEntryIsAppliedOrRequeued(t *testing.T) {
	for _, c := range []struct {
		name    string
		happens func(d *fakeQueue, l raft.Log)
		result  string // "ok", "again", or "maybe" if it may have been applied as well
	}{
		{"never stored", func(d *fakeQueue, l raft.Log) { d.StepDown(0) }, "again"},
		{"stored, then open", func(d *fakeQueue, l raft.Log) {
			l.Index = 10
			d.Storing([]*raft.Log{&l})
			d.StepDown(0)
		}, "maybe"},
		{"stored, and committed by another leader before the notice", func(d *fakeQueue, l raft.Log) {
			l.Index = 10
			d.Storing([]*raft.Log{&l})
			d.Applied(&l, okResults(1))
			d.StepDown(0)
		}, "ok"},
		{"stored, then something else in its place", func(d *fakeQueue, l raft.Log) {
			l.Index = 10
			d.Storing([]*raft.Log{&l})
			d.Applied(&raft.Log{Index: 10, Type: raft.LogConfiguration}, nil)
		}, "again"},
		{"stored, then a no-op in its place, which is not seen", func(d *fakeQueue, l raft.Log) {
			l.Index = 10
			d.Storing([]*raft.Log{&l})
			d.Applied(&raft.Log{Index: 9, Type: raft.LogConfiguration}, nil)
			d.Applied(&raft.Log{Index: 11, Type: raft.LogConfiguration}, nil)
		}, "again"},
		{"stored, then a snapshot over it", func(d *fakeQueue, l raft.Log) {
			l.Index = 10
			d.Storing([]*raft.Log{&l})
			d.Skipped(10)
		}, "maybe"},
		{"another process's entry with the same number", func(d *fakeQueue, l raft.Log) {
			l.Index = 10
			d.Storing([]*raft.Log{&l})
			l.Extensions = logentry.Meta{Term: 3, Proposer: 8, Seq: 1}.Encode(l.Data)
			d.Applied(&l, okResults(1))
		}, "again"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newFakeQueue()
			d.lead(3)
			p, _ := d.submit(commandsOf(1, 10), false)
			d.dispatchAll()
			c.happens(d, d.entries[0])
			over, cancel := context.WithCancel(t.Context())
			cancel()
			switch c.result {
			case "ok":
				require.Nil(t, d.Wait(over, p)[0].Problem)
			case "maybe", "again":
				require.Equal(t, c.result == "maybe", p.commands[0].maybeApplied)
				first := d.command(t, 0, 0)
				d.lead(4)
				d.dispatchAll()
				require.Len(t, d.entries, 2)
				again := d.command(t, 1, 0)
				require.Equal(t, []uint64{77, 1}, []uint64{again.Session, again.Seq})
				require.Equal(t, first.Seq, again.Seq)
				d.commit(t, 1, 20, 1)
				require.Nil(t, d.Wait(over, p)[0].Problem)
				require.EqualValues(t, 1, d.stats.Retried)
			}
		})
	}
}

// The notice of a term's end may arrive late, during this member's next term, or early, before the term-start
// entry is applied.
func TestLateStepDownNoticeDoesNotAffectTheCurrentTerm(t *testing.T) {
	t.Run("entries of the term that is led now are not put back", func(t *testing.T) {
		d := newFakeQueue()
		d.lead(4)
		p, _ := d.submit(commandsOf(1, 10), false)
		d.dispatchAll()
		d.StepDown(4) // the notice of an earlier term
		require.NotNil(t, d.Leading())
		d.dispatchAll()
		require.Len(t, d.entries, 1, "or the write would be applied twice")
		d.commit(t, 0, 10, 1)
		<-p.done
		require.Nil(t, p.results[0].Problem)
	})
	t.Run("a term that is over is not served", func(t *testing.T) {
		d := newFakeQueue()
		d.marked = 4
		d.StepDown(0)
		d.Serve(&Leadership{Term: 4})
		require.Nil(t, d.Leading(), "or nobody would ever end it")
		d.lead(5)
		require.NotNil(t, d.Leading())
	})
}

func TestCommandForwardedByAPeerIsNotForwardedAgain(t *testing.T) {
	d := newFakeQueue()
	d.leaderIs = "n2"
	_, problem := d.submit(commandsOf(1, 10), true)
	require.Equal(t, trivetpb.Code_NO_LEADER, problem.GetCode())

	d.lead(3)
	p, problem := d.submit(commandsOf(1, 10), true)
	require.Nil(t, problem)
	d.leaderIs = ""
	d.StepDown(0)
	d.leaderIs = "n2"
	d.dispatchAll()
	require.Empty(t, d.sent)
	<-p.done
	require.Equal(t, trivetpb.Code_NO_LEADER, p.results[0].Problem.Code)
	require.False(t, p.results[0].Problem.Unknown)
}

// A forwarded command that may have been stored before a step-down is never reported as not applied.
func TestForwardedCommandThatMayBeStoredHasAnUnknownOutcome(t *testing.T) {
	for name, happens := range map[string]func(d *fakeQueue){
		"deposed":    func(d *fakeQueue) { d.leaderIs = ""; d.StepDown(0) },
		"restored":   func(d *fakeQueue) { d.Skipped(10) },
		"restarting": func(d *fakeQueue) { d.Abandon(&trivetpb.Problem{Code: trivetpb.Code_DRAINING}) },
	} {
		t.Run(name, func(t *testing.T) {
			d := newFakeQueue()
			d.lead(3)
			p, problem := d.submit(commandsOf(1, 10), true)
			require.Nil(t, problem)
			d.dispatchAll()
			l := d.entries[0]
			l.Index = 10
			d.Storing([]*raft.Log{&l})
			happens(d)
			<-p.done
			require.Equal(t, leaderLost, p.results[0])
			require.True(t, IsNotLeader(p.results[0].Problem) && p.results[0].Problem.Unknown)
			require.True(t, d.Idle())
		})
	}
}

func TestForwardsAreRetriedUntilTheyHaveResults(t *testing.T) {
	d := newFakeQueue()
	d.leaderIs = "n2"
	p, _ := d.submit(commandsOf(4, 10), false)
	d.dispatchAll()
	require.Equal(t, []string{"n2"}, d.sentTo)
	d.Forwarded(d.sent[0], []*trivetpb.Result{
		{Revision: 9}, notLeading, leaderLost, UnknownResult("the answer was too large"),
	}, nil, nil)
	require.Positive(t, d.dispatchAll(), "not at once to the same leader")
	d.leaderIs = "n3"
	d.dispatchAll()
	require.Equal(t, []string{"n2", "n3"}, d.sentTo)
	require.Equal(t, d.sent[0].Commands[1:3], withoutAck(t, d.sent[1].Commands), "with the same stamps")
	d.Forwarded(d.sent[1], nil, nil, peer.ErrPeerLost)
	d.leaderIs = "n4"
	d.dispatchAll()
	// n2 certainly did not apply the first; n3 may have.
	d.Forwarded(d.sent[2], nil, &trivetpb.Problem{Code: trivetpb.Code_OVERLOADED}, nil)
	d.leaderIs = "n5"
	d.dispatchAll()
	d.Forwarded(d.sent[3], []*trivetpb.Result{
		{Revision: 4, Replayed: true}, {Problem: &trivetpb.Problem{Code: trivetpb.Code_QUOTA_EXCEEDED}},
	}, nil, nil)
	<-p.done
	require.EqualValues(t, 9, p.results[0].Revision)
	require.EqualValues(t, 4, p.results[1].Revision)
	require.False(t, p.results[1].Replayed, "the repeat was the node's")
	require.True(t, p.results[2].Problem.Unknown, "n3 may have applied it, and may yet")
	require.True(t, p.results[3].Problem.Unknown)
	require.True(t, d.Idle())
	require.EqualValues(t, 4, d.session.acked)
}

// If a caller gives up on a requeued command, it is reported as not applied only if no earlier attempt may have
// been.
func TestRequeuedCommandTimesOutAsUnknownOnlyIfItMayHaveBeenApplied(t *testing.T) {
	for name, c := range map[string]struct {
		respond *trivetpb.Result
		err     error
		unknown bool
	}{
		"the leader never had it":         {notLeading, nil, false},
		"it was never sent":               {nil, peer.ErrNotSent, false},
		"the leader ceased to lead":       {leaderLost, nil, true},
		"the connection was lost with it": {nil, peer.ErrPeerLost, true},
	} {
		t.Run(name, func(t *testing.T) {
			d := newFakeQueue()
			d.leaderIs = "n2"
			p, _ := d.submit(commandsOf(1, 10), false)
			d.dispatchAll()
			var results []*trivetpb.Result
			if c.err == nil {
				results = []*trivetpb.Result{c.respond}
			}
			d.Forwarded(d.sent[0], results, nil, c.err)
			over, cancel := context.WithCancel(t.Context())
			cancel()
			require.Equal(t, c.unknown, d.Wait(over, p)[0].Problem.Unknown)
			require.True(t, d.Idle())
		})
	}
}

// After the member's session expires, a command on its first attempt is retried in the next session. One with
// an earlier attempt may have been applied under the old stamp, so a new stamp could apply it twice.
func TestPossiblyAppliedCommandIsNotRetriedInANewSession(t *testing.T) {
	ended := &trivetpb.Result{Problem: &trivetpb.Problem{Code: trivetpb.Code_SESSION_EXPIRED, Unknown: true}}
	t.Run("forwarded", func(t *testing.T) {
		d := newFakeQueue()
		d.leaderIs = "n2"
		lost, _ := d.submit(commandsOf(1, 10), false)
		d.dispatchAll()
		d.Forwarded(d.sent[0], nil, nil, peer.ErrPeerLost)
		d.leaderIs = "n3"
		d.dispatchAll()
		first, _ := d.submit(commandsOf(1, 10), false)
		d.dispatchAll()
		require.Len(t, d.sent, 3)
		for _, g := range d.sent[1:] {
			d.Forwarded(g, []*trivetpb.Result{ended}, nil, nil)
		}
		<-lost.done
		require.True(t, lost.results[0].Problem.Unknown)
		require.Equal(t, trivetpb.Code_TIMEOUT, lost.results[0].Problem.Code, "it is not the caller's session that ended")
		d.leaderIs = "n4" // at once
		d.dispatchAll()   // the next session
		d.Forwarded(d.sent[3], []*trivetpb.Result{opened(78)}, nil, nil)
		d.dispatchAll()
		require.Len(t, d.sent, 5)
		require.EqualValues(t, 78, sessionOf(t, d.sent[4].Commands[0]))
		d.Forwarded(d.sent[4], okResults(1), nil, nil)
		<-first.done
		require.Nil(t, first.results[0].Problem)
		require.True(t, d.Idle())
	})
	t.Run("proposed", func(t *testing.T) {
		d := newFakeQueue()
		d.lead(3)
		lost, _ := d.submit(commandsOf(1, 10), false)
		d.dispatchAll()
		l := d.entries[0]
		l.Index = 10
		d.Storing([]*raft.Log{&l})
		d.leaderIs = ""
		d.StepDown(0)
		d.lead(4)
		d.dispatchAll()
		first, _ := d.submit(commandsOf(1, 10), false)
		d.dispatchAll()
		require.Len(t, d.entries, 3)
		d.commitWith(1, 11, []*trivetpb.Result{ended})
		d.commitWith(2, 12, []*trivetpb.Result{ended})
		<-lost.done
		require.True(t, lost.results[0].Problem.Unknown)
		d.dispatchAll() // the next session
		d.commitWith(3, 13, []*trivetpb.Result{opened(78)})
		d.dispatchAll()
		require.Len(t, d.entries, 5)
		require.EqualValues(t, 78, d.command(t, 4, 0).Session)
		require.EqualValues(t, maxCallerSeq+1, d.command(t, 4, 0).Seq, "a caller may name this seq")
		require.EqualValues(t, maxCallerSeq, d.command(t, 4, 0).Ack, "a caller may name an earlier seq")
		d.commitWith(4, 14, okResults(1))
		<-first.done
		require.Nil(t, first.results[0].Problem)
		require.True(t, d.Idle())
	})
}

func opened(session uint64) *trivetpb.Result {
	return &trivetpb.Result{Result: &trivetpb.Result_Session{Session: &trivetpb.SessionResult{Session: session}}}
}

func sessionOf(t *testing.T, command []byte) uint64 {
	t.Helper()
	var c trivetpb.Command
	require.NoError(t, c.UnmarshalVT(command))
	return c.Session
}

// withoutAck returns encoded commands without their acks.
func withoutAck(t *testing.T, commands [][]byte) [][]byte {
	t.Helper()
	var out [][]byte
	for _, b := range commands {
		var c trivetpb.Command
		require.NoError(t, c.UnmarshalVT(b))
		c.Ack = 0
		stamp := Command{session: &session{id: c.Session}, seq: c.Seq}
		c.Session, c.Seq = 0, 0
		b, err := c.MarshalVT()
		require.NoError(t, err)
		out = append(out, stamp.appendStamp(b))
	}
	return out
}

// A hung leader blocks only the forwards that it has received.
func TestHungLeaderDoesNotDelayForwardsToItsSuccessor(t *testing.T) {
	d := newFakeQueue()
	d.leaderIs = "n2"
	d.MaxBytes = 1 << 30
	for range MaxInFlightFar + 2 {
		d.submit(commandsOf(1, maxBatchBytes), false)
	}
	d.dispatchAll()
	require.Len(t, d.sent, MaxInFlightFar)
	d.leaderIs = "n3"
	d.dispatchAll()
	require.Len(t, d.sent, MaxInFlightFar+2)
	// Late responses of the first leader do not free the second one's slots.
	d.Forwarded(d.sent[0], okResults(1), nil, nil)
	require.Equal(t, 2, d.forwards)
	d.leaderIs = "n2" // again
	d.submit(commandsOf(1, 10), false)
	d.dispatchAll()
	d.Forwarded(d.sent[1], okResults(1), nil, nil)
	require.Equal(t, 1, d.forwards)
}

// Commands forwarded to a member that was about to lead are not forwarded again.
func TestDeposedNewLeaderDoesNotForwardReceivedCommands(t *testing.T) {
	d := newFakeQueue()
	d.leaderIs = "n1" // the term-start entry is not applied yet
	p, problem := d.submit(commandsOf(2, 10), true)
	require.Nil(t, problem)
	d.leaderIs = "n2" // deposed; the notice has not been read yet
	d.dispatchAll()
	require.Empty(t, d.sent)
	<-p.done
	require.Equal(t, trivetpb.Code_NO_LEADER, p.results[1].Problem.Code)
	require.Zero(t, d.bytes.Total())
}

func TestAbandonFailsAllCommands(t *testing.T) {
	d := newFakeQueue()
	d.lead(3)
	under, _ := d.submit(commandsOf(1, 10), false)
	d.dispatchAll()
	waits, _ := d.submit(commandsOf(1, 10), false)
	why := &trivetpb.Problem{Code: trivetpb.Code_DRAINING}
	d.Abandon(why)
	<-under.done
	<-waits.done
	require.True(t, under.results[0].Problem.Unknown)
	require.Equal(t, why, waits.results[0].Problem)
	_, problem := d.submit(commandsOf(1, 10), false)
	require.Equal(t, why, problem)
}

func putCommand(key, value string) *trivetpb.Command {
	return &trivetpb.Command{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Put{
		Put: &trivetpb.PutOp{Key: []byte(key), Value: []byte(value)}}}}}
}

func TestQueueFilledByOneTokenStillAcceptsWritesOfAnother(t *testing.T) {
	d := newFakeQueue()
	d.TokenName = func(id uint64) string { return []string{1: "shop", 2: "bank"}[id] }
	_, problem := d.submitAs("shop", []Command{{Data: make([]byte, d.MaxBytes)}}, false)
	require.Nil(t, problem)
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // an accepted command is withdrawn again
	_, err := d.EncodeAndCommit(ctx, []*trivetpb.Command{{Token: 1}})
	require.ErrorContains(t, err, "writes are queued")
	_, err = d.EncodeAndCommit(ctx, []*trivetpb.Command{{Token: 2}})
	require.NoError(t, err)
	require.Zero(t, d.bytes.Held("bank"))
	require.Equal(t, "shop", d.HeavyUsers()[0].Name)
}
