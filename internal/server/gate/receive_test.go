package gate

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// laggingNode is a follower that applies the leader's log only when a read or the test makes it.
type laggingNode struct {
	Node
	leader, local *store.Store
	unapplied     []*trivetpb.Entry
	proposals     int
}

func newLaggingGate() (*Gate, *laggingNode) {
	n := &laggingNode{leader: storeAt(store.Level), local: storeAt(store.Level)}
	return New(n, false, slog.New(slog.DiscardHandler)), n
}

func (n *laggingNode) Store() *store.Store { return n.local }

func (n *laggingNode) Propose(_ context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
	n.proposals++
	n.unapplied = append(n.unapplied, &trivetpb.Entry{Commands: commands})
	return n.leader.Apply(n.leader.Index()+1, &trivetpb.Entry{Commands: commands})
}

func (n *laggingNode) AwaitRead(context.Context, raftnode.ReadOptions) (raftnode.Proof, error) {
	n.apply(len(n.unapplied))
	return raftnode.Proof{}, nil
}

func (n *laggingNode) apply(entries int) {
	for _, entry := range n.unapplied[:entries] {
		if _, err := n.local.Apply(n.local.Index()+1, entry); err != nil {
			panic(err)
		}
	}
	n.unapplied = n.unapplied[entries:]
}

// commit commits each operation at the leader, in an entry of its own.
func (n *laggingNode) commit(t *testing.T, ops ...*trivetpb.Op) {
	for _, op := range ops {
		results, err := n.Propose(t.Context(), []*trivetpb.Command{{Command: &trivetpb.Command_Op{Op: op}}})
		require.NoError(t, err)
		require.Nil(t, results[0].Problem)
	}
	n.proposals = 0
}

var (
	receiveOne = &trivetpb.ReceiveOp{Queue: []byte("q")}
	enqueueOne = &trivetpb.Op{Op: &trivetpb.Op_Enqueue{Enqueue: &trivetpb.EnqueueOp{Queue: []byte("q")}}}
)

func queueAction(action trivetpb.JobOp_Action) *trivetpb.Op {
	return &trivetpb.Op{Op: &trivetpb.Op_Job{Job: &trivetpb.JobOp{Action: action, Queue: []byte("q")}}}
}

// steppingContext calls step each time that its error is examined, which lets a test act between the steps of a call.
type steppingContext struct {
	context.Context
	step func()
}

func (c steppingContext) Err() error {
	c.step()
	return c.Context.Err()
}

// receiveWithin returns the number of jobs that a receive gets.
func receiveWithin(t *testing.T, g *Gate, wait time.Duration, step func()) int {
	waiting, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	result, p := g.Receive(steppingContext{t.Context(), step}, steppingContext{waiting, step}, nil, receiveOne)
	require.Nil(t, p)
	return len(result.GetReceive().GetJobs())
}

func TestAShortWaitFindsAJobBehindTheClaimOnATakenOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, n := newLaggingGate()
		n.commit(t, enqueueOne)
		n.apply(1)
		n.commit(t, enqueueOne)
		for range 2 { // the first receive keeps its claim, because the follower has not applied it
			require.Equal(t, 1, receiveWithin(t, g, time.Millisecond, func() {}))
		}
		require.Zero(t, receiveWithin(t, g, time.Millisecond, func() {}))
	})
}

// The follower sees a ready job at first, and applies an outdated pause at some point during the receive.
func TestAReceiveFindsAJobWheneverAFollowerAppliesAnOutdatedPause(t *testing.T) {
	for _, wait := range []time.Duration{0, time.Millisecond} {
		for pauseAt := range 8 {
			synctest.Test(t, func(t *testing.T) {
				g, n := newLaggingGate()
				n.commit(t, enqueueOne, queueAction(trivetpb.JobOp_PAUSE), queueAction(trivetpb.JobOp_RESUME))
				n.apply(1)
				steps := 0
				require.Equal(t, 1, receiveWithin(t, g, wait, func() {
					if steps++; steps == pauseAt && len(n.unapplied) == 2 {
						n.apply(1)
					}
				}), "with a wait of %v and the pause at step %d", wait, pauseAt)
			})
		}
	}
}

func TestIdleAndCanceledWaitsProposeNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, n := newLaggingGate()
		require.Zero(t, receiveWithin(t, g, 0, func() {}))
		require.Zero(t, receiveWithin(t, g, time.Second, func() {}))

		n.commit(t, enqueueOne)
		n.apply(1)
		release, err := n.local.AwaitReceive(t.Context(), receiveOne) // another worker claims the job
		require.NoError(t, err)
		defer release(0)
		waiting, stop := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, stop)
		result, p := g.Receive(t.Context(), waiting, nil, receiveOne)
		require.Nil(t, p)
		require.Empty(t, result.GetReceive().GetJobs())
		require.Zero(t, n.proposals)
	})
}
