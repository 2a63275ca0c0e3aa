package gate

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

const (
	commitTime = 10 * time.Millisecond
	perCommit  = fewOverdue + 1
)

var testProof = raftnode.Proof{Consistency: raftnode.Linearizable, Time: store.WallTime{MajorityMS: 1}}

// backlogNode deletes only the keys that proposals name, so readers get no help from a leader.
type backlogNode struct {
	Node
	gate                   *Gate
	state                  *store.Store
	deleted                sync.Map
	proposals              atomic.Int64
	overloaded, leaderless atomic.Bool
}

func (n *backlogNode) Store() *store.Store { return n.state }

func (n *backlogNode) Propose(ctx context.Context, commands []*trivetpb.Command) ([]*trivetpb.Result, error) {
	n.proposals.Add(1)
	if n.overloaded.Load() {
		return nil, &trivetpb.Problem{Code: trivetpb.Code_OVERLOADED}
	}
	select {
	case <-time.After(commitTime):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	for _, c := range commands[0].GetOp().GetTxn().If {
		n.deleted.Store(string(c.Key), true)
	}
	return []*trivetpb.Result{{}}, nil
}

func (n *backlogNode) AwaitRead(ctx context.Context, _ raftnode.ReadOptions) (raftnode.Proof, error) {
	if n.leaderless.Load() {
		return raftnode.Proof{}, &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER}
	}
	return testProof, ctx.Err()
}

// read waits for a range with the given number of overdue keys.
func (n *backlogNode) read(ctx context.Context, prefix string, overdue int) *trivetpb.Problem {
	first := 0
	return n.gate.ExpireAll(ctx, testProof, func(store.WallTime) (keys []string) {
		for i := first; i < overdue && len(keys) < perCommit; i++ {
			key := fmt.Sprint(prefix, i)
			if _, deleted := n.deleted.Load(key); !deleted {
				keys = append(keys, key)
			} else if i == first {
				first++
			}
		}
		return keys
	})
}

// latency returns the virtual time that a successful read takes.
func (n *backlogNode) latency(t *testing.T, prefix string, overdue int) time.Duration {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	start := time.Now()
	assert.Nil(t, n.read(ctx, prefix, overdue))
	return time.Since(start)
}

// startLargeReads returns when the reads, which never finish, are taking turns.
func (n *backlogNode) startLargeReads(ctx context.Context, readers int) <-chan *trivetpb.Problem {
	problems := make(chan *trivetpb.Problem, readers)
	for range readers {
		go func() { problems <- n.read(ctx, "large/", 1<<30) }()
	}
	time.Sleep(freeExpiries*commitTime + commitTime/2)
	return problems
}

func withBacklogNode(t *testing.T, test func(*testing.T, *backlogNode)) {
	synctest.Test(t, func(t *testing.T) {
		n := &backlogNode{state: storeAt(store.Level)}
		n.gate = New(n, false, slog.New(slog.DiscardHandler))
		test(t, n)
	})
}

func TestUncontendedReadWaitsOnlyForDeletionOfExpiredKeysInItsRange(t *testing.T) {
	withBacklogNode(t, func(t *testing.T, n *backlogNode) {
		require.Zero(t, n.latency(t, "none/", 0))
		require.Zero(t, n.proposals.Load())
		require.Equal(t, 10*commitTime, n.latency(t, "large/", 10*perCommit))
	})
}

func TestReadersOfTheSameExpiredKeysShareDeletionProposals(t *testing.T) {
	withBacklogNode(t, func(t *testing.T, n *backlogNode) {
		const readers, commits = 20, 30
		var all sync.WaitGroup
		for range readers {
			all.Go(func() { assert.Equal(t, commits*commitTime, n.latency(t, "large/", commits*perCommit)) })
		}
		all.Wait()
		require.LessOrEqual(t, int(n.proposals.Load()), readers*freeExpiries+commits)
	})
}

func TestReadsWithFewExpiredKeysDoNotWaitBehindReadsWithMany(t *testing.T) {
	withBacklogNode(t, func(t *testing.T, n *backlogNode) {
		const readers = 30
		n.startLargeReads(t.Context(), readers)
		for commits := range freeExpiries + 1 {
			assert.Equal(t, time.Duration(commits)*commitTime, n.latency(t, fmt.Sprint(commits, "/"), commits*perCommit))
		}
		assert.Less(t, n.latency(t, "medium/", (freeExpiries+2)*perCommit), 3*readers*commitTime, "turns are fair")

		n.overloaded.Store(true)
		time.AfterFunc(time.Second, func() { n.overloaded.Store(false) })
		assert.LessOrEqual(t, n.latency(t, "refused/", 1), time.Second+2*maxOverduePause+commitTime, "a pause before the commit and one after")
	})
}

func TestDeletionOfExpiredKeysBacksOffWhileTheNodeIsOverloaded(t *testing.T) {
	withBacklogNode(t, func(t *testing.T, n *backlogNode) {
		n.overloaded.Store(true)
		time.AfterFunc(10*maxOverduePause, func() { n.overloaded.Store(false) })
		n.latency(t, "refused/", 1)
		require.Less(t, int(n.proposals.Load()), 20)
	})
}

func TestReadsThatFailWhileDeletingExpiredKeysDoNotBlockLaterReads(t *testing.T) {
	for _, code := range []trivetpb.Code{trivetpb.Code_TIMEOUT, trivetpb.Code_NO_LEADER} {
		withBacklogNode(t, func(t *testing.T, n *backlogNode) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			problems := n.startLargeReads(ctx, 3)
			if n.leaderless.Store(code == trivetpb.Code_NO_LEADER); code == trivetpb.Code_TIMEOUT {
				cancel()
			}
			for range cap(problems) {
				require.Equal(t, code, (<-problems).GetCode())
			}
			n.leaderless.Store(false)
			require.Equal(t, 10*commitTime, n.latency(t, "next/", 10*perCommit))
		})
	}
}
