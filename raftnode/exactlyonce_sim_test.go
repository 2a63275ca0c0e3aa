package raftnode

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/groupcommit"
	"trivet/raftnode/internal/memnet"
)

func addOne(key string) *trivetpb.Command {
	return &trivetpb.Command{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Add{
		Add: &trivetpb.AddOp{Key: []byte(key), Delta: 1},
	}}}}
}

// simDo proposes one command, which must succeed.
func simDo(t *testing.T, n *Node, c *trivetpb.Command, d time.Duration) *trivetpb.Result {
	t.Helper()
	ctx, cancel := within(d)
	defer cancel()
	rs, err := n.Propose(ctx, []*trivetpb.Command{c})
	require.NoError(t, err)
	require.Nil(t, rs[0].Problem, "%v", rs[0].Problem)
	return rs[0]
}

// counterIs checks a counter's value on a member, once that is up to date.
func counterIs(t *testing.T, n *Node, key string, want int) {
	t.Helper()
	v, err := simGet(n, key, 10*time.Second)
	require.NoError(t, err)
	require.Equal(t, fmt.Sprint(want), v)
}

// Each message in turn is lost, or is the last of its connection or its leader. Every write through a surviving
// member gets a result, and is applied once.
func TestSimWritesAreAppliedExactlyOnceWhicheverMessageIsLost(t *testing.T) {
	step := longtest.Size(17, 1)
	for _, how := range []string{"lost", "last", "the leader dies"} {
		t.Run(how, func(t *testing.T) {
			for at, more := 1, true; more; at += step {
				runSim(t, 3, nil, func(s *sim) {
					leader := s.leader()
					follower := s.followers()[0]
					var mu sync.Mutex
					writes := 0
					s.net.Mu.Lock()
					s.net.OnWrite = func(c *memnet.Conn) memnet.WriteFate {
						mu.Lock()
						defer mu.Unlock()
						if writes++; writes != at {
							return memnet.Delivered
						}
						switch how {
						case "lost":
							return memnet.Lost
						case "last":
							return memnet.Last
						}
						go func() {
							s.crash(leader.ID())
							time.Sleep(time.Second) // virtual
							s.start(leader.ID())
						}()
						return memnet.Delivered
					}
					s.net.Mu.Unlock()
					from := []*Node{follower, leader}
					if how == "the leader dies" {
						from = []*Node{follower, s.followers()[1]}
					}
					var wg sync.WaitGroup
					for i, n := range from {
						wg.Go(func() {
							for range 3 {
								simDo(t, n, addOne("n"), 20*time.Second)
							}
							if i == 0 {
								simDo(t, n, &trivetpb.Command{Command: &trivetpb.Command_LeaseGrant{
									LeaseGrant: &trivetpb.LeaseGrant{TtlMs: 3_600_000},
								}}, 20*time.Second)
							}
						})
					}
					wg.Wait()
					mu.Lock()
					more = writes >= at
					mu.Unlock()
					s.net.Mu.Lock()
					s.net.OnWrite = nil
					s.net.Mu.Unlock()
					counterIs(t, follower, "n", 6)
					require.EqualValues(t, 1, follower.store.Stats().Leases)
					time.Sleep(2 * time.Second) // virtual: the leader is back
					s.converge()
				})
				if t.Failed() {
					t.Fatalf("message %d", at)
				}
			}
		})
	}
}

// An isolated leader holds forwarded writes that it cannot commit. They are retried at the next leader, and the
// old leader's copies are not applied when it returns.
func TestSimForwardedWritesSurviveALeaderChange(t *testing.T) {
	runSim(t, 5, nil, func(s *sim) {
		old := s.leader()
		follower := s.followers()[0]
		simDo(t, follower, addOne("n"), time.Second)
		var wg sync.WaitGroup
		for range 20 {
			wg.Go(func() { simDo(t, follower, addOne("n"), 30*time.Second) })
			wg.Go(func() { simDo(t, old, addOne("n"), 30*time.Second) })
		}
		time.Sleep(150 * time.Microsecond) // virtual: the first are in flight
		s.isolate(old.ID())
		s.another(old)
		time.Sleep(3 * time.Second) // virtual
		s.heal()
		wg.Wait()
		counterIs(t, follower, "n", 41)
		s.converge()
	})
}

// Callers' own identities deduplicate too: a retry through another member gets the original result, even after
// the leader has died and all members have restarted.
func TestSimCallersRetriesGetTheCachedResult(t *testing.T) {
	runSim(t, 3, func(c *Config) { c.SnapshotBytes = 4 << 10 }, func(s *sim) {
		opened := simDo(t, s.leader(), &trivetpb.Command{Command: &trivetpb.Command_SessionOpen{
			SessionOpen: &trivetpb.SessionOpen{TtlMs: 3_600_000},
		}}, time.Second)
		bySession := addOne("n")
		bySession.Session, bySession.Seq = opened.GetSession().Session, 1
		byKey := addOne("n")
		byKey.IdempotencyKey, byKey.Fingerprint = []byte("order-17"), make([]byte, 16)
		require.EqualValues(t, 1, simDo(t, s.followers()[0], bySession, time.Second).GetAdd().Value)
		require.EqualValues(t, 2, simDo(t, s.leader(), byKey, time.Second).GetAdd().Value)

		check := func(n *Node) {
			t.Helper()
			r := simDo(t, n, bySession, 20*time.Second)
			require.True(t, r.Replayed)
			require.EqualValues(t, 1, r.GetAdd().Value)
			r = simDo(t, n, byKey, 20*time.Second)
			require.True(t, r.Replayed)
			require.EqualValues(t, 2, r.GetAdd().Value)
		}
		old := s.leader()
		s.crash(old.ID())
		check(s.another(old))
		s.start(old.ID())
		for i := range 200 { // snapshots are taken, and the log before them dropped
			require.Nil(t, simPut(s.leader(), fmt.Sprint("k", i), "some value that takes room", time.Second))
		}
		for _, id := range s.ids {
			s.crash(id)
		}
		for _, id := range s.ids {
			s.start(id)
		}
		s.leader()
		for _, n := range s.up() {
			check(n)
		}
		// A member that catches up from a snapshot has the cached results too.
		late := s.followers()[0]
		s.crash(late.ID())
		for i := range 400 {
			require.Nil(t, simPut(s.leader(), fmt.Sprint("k", i), "some value that takes room", time.Second))
		}
		n := s.start(late.ID())
		check(n)
		counterIs(t, n, "n", 2)
		s.converge()
	})
}

// If a member's session expired while it was idle, the next write opens another, and still succeeds.
func TestSimIdleMemberReplacesItsExpiredSession(t *testing.T) {
	longtest.Skip(t)
	runSim(t, 3, nil, func(s *sim) {
		f := s.followers()[0]
		simDo(t, f, addOne("n"), time.Second)
		first := f.proposer.SessionID()
		s.allow(3 * groupcommit.SessionTTLMS * time.Millisecond)
		time.Sleep(2 * groupcommit.SessionTTLMS * time.Millisecond) // virtual
		require.False(t, f.store.HasSession(first))
		simDo(t, f, addOne("n"), time.Second)
		require.NotEqual(t, first, f.proposer.SessionID())
		counterIs(t, f, "n", 2)
	})
}

// A caller's expired session must not be mistaken for the member's own. Otherwise the member would open
// sessions and retry until the session table is full.
func TestSimCallersExpiredSessionIsNotMistakenForTheMembersOwn(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		for _, n := range s.up() {
			simDo(t, n, addOne("n"), time.Second)
			own := n.proposer.SessionID()
			for _, c := range []*trivetpb.Command{
				{Command: &trivetpb.Command_SessionKeepAlive{SessionKeepAlive: &trivetpb.SessionKeepAlive{Session: 12345}}},
				{Command: &trivetpb.Command_SessionClose{SessionClose: &trivetpb.SessionClose{Session: 12345}}},
			} {
				ctx, cancel := within(time.Second)
				rs, err := n.Propose(ctx, []*trivetpb.Command{c})
				cancel()
				require.NoError(t, err)
				r := rs[0]
				require.Equal(t, trivetpb.Code_SESSION_EXPIRED, r.GetProblem().GetCode(), r.GetProblem())
				require.False(t, r.Problem.Unknown)
				require.Contains(t, r.Problem.Detail, "12345")
			}
			require.Equal(t, own, n.proposer.SessionID())
			require.True(t, n.store.HasSession(own))
		}
	})
}

// A restore during writes ends all sessions, and no caller is told a wrong outcome.
func TestSimWritesSucceedOnEveryMemberDuringARestore(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader, follower := s.leader(), s.followers()[0]
		simDo(t, follower, addOne("n"), time.Second)
		var file restoreFile
		view, err := leader.store.View(0)
		require.NoError(t, err)
		require.NoError(t, view.WriteSnapshot(&file))
		view.Close()
		before := leader.store.Revision()

		ctx, cancel := context.WithCancel(context.Background())
		var wg sync.WaitGroup
		for _, n := range s.up() {
			wg.Go(func() {
				for ctx.Err() == nil {
					simDo(t, n, addOne("n"), 10*time.Second)
				}
			})
		}
		time.Sleep(50 * time.Millisecond) // virtual
		simDo(t, follower, &trivetpb.Command{Command: &trivetpb.Command_RestoreChunk{
			RestoreChunk: &trivetpb.RestoreChunk{Upload: 9, Data: file},
		}}, time.Second)
		r := simDo(t, follower, &trivetpb.Command{Command: &trivetpb.Command_RestoreCommit{
			RestoreCommit: &trivetpb.RestoreCommit{Upload: 9, Size: uint64(len(file))},
		}}, time.Second)
		require.Greater(t, r.Revision, before)
		time.Sleep(50 * time.Millisecond) // virtual
		cancel()
		wg.Wait()
		s.converge()
	})
}

type restoreFile []byte

func (f *restoreFile) Write(b []byte) (int, error) {
	*f = append(*f, b...)
	return len(b), nil
}
