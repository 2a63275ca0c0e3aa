package raftnode

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/memnet"
)

// atOnce is far below any timeout. It allows for an election, the term-start entry and a second round of
// polling.
const atOnce = 60 * time.Millisecond

// If the leader's process dies, another member takes over at once.
func TestSimKilledLeaderIsReplacedAtOnce(t *testing.T) {
	for _, members := range []int{3, 5} {
		t.Run(fmt.Sprint("members=", members), func(t *testing.T) {
			runSim(t, members, nil, func(s *sim) {
				for range 10 {
					old := s.leader()
					term := old.leads()
					s.converge()
					time.Sleep(time.Second) // virtual
					killed := time.Now()
					s.crash(old.ID())
					next := s.leaderAfter(term)
					require.Less(t, time.Since(killed), atOnce)
					require.Equal(t, term+1, next.leads(), "the first to stand won")
					require.NotZero(t, next.Stats().Replacements)
					require.Nil(t, simPut(next, "k", "v", time.Second))
					s.start(old.ID())
				}
			})
		})
	}
}

// Three of five are still a quorum after another member has died.
func TestSimKilledLeaderIsReplacedWhileAnotherMemberIsDown(t *testing.T) {
	runSim(t, 5, nil, func(s *sim) {
		s.crash(s.followers()[0].ID())
		time.Sleep(time.Second) // virtual
		old := s.leader()
		term := old.leads()
		killed := time.Now()
		s.crash(old.ID())
		s.leaderAfter(term)
		require.Less(t, time.Since(killed), atOnce)
	})
}

// The voter with the longest log campaigns first, so no candidate loses.
func TestSimVoterWithTheLongestLogReplacesAKilledLeader(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		for round := range 6 {
			old, f, g := s.leader(), s.followers()[0], s.followers()[1]
			s.converge()
			term := old.leads()
			behind, ahead := f, g
			if round%2 == 1 {
				behind, ahead = g, f
			}
			s.net.Mu.Lock()
			s.net.OnWrite = func(c *memnet.Conn) memnet.WriteFate {
				if c.Local == old.ID() && c.Remote == behind.ID() {
					return memnet.Lost
				}
				return memnet.Delivered
			}
			s.net.Mu.Unlock()
			require.Nil(t, simPut(old, "k", fmt.Sprint(round), time.Second))
			require.Greater(t, ahead.raft.LastIndex(), behind.raft.LastIndex(), "the scenario")
			s.crash(old.ID())
			s.net.Mu.Lock()
			s.net.OnWrite = nil
			s.net.Mu.Unlock()
			killed := time.Now()
			require.Equal(t, ahead.ID(), s.leaderAfter(term).ID())
			require.Less(t, time.Since(killed), atOnce)
			s.start(old.ID())
			s.converge()
		}
	})
}

// still fails the test if there is any sign of an election while f runs.
func (s *sim) still(f func()) {
	s.t.Helper()
	var mu sync.Mutex
	var seen []string
	leader := s.leader()
	terms := map[string]uint64{}
	for _, n := range s.up() {
		terms[n.ID()] = n.raft.CurrentTerm()
		o := raft.NewObserver(nil, false, func(o *raft.Observation) bool {
			switch d := o.Data.(type) {
			case raft.RaftState:
				mu.Lock()
				seen = append(seen, fmt.Sprint(n.ID(), " became ", d))
				mu.Unlock()
			case raft.LeaderObservation:
				mu.Lock()
				seen = append(seen, fmt.Sprint(n.ID(), " takes ", d.LeaderID, " for the leader"))
				mu.Unlock()
			}
			return false
		})
		n.raft.RegisterObserver(o)
		defer n.raft.DeregisterObserver(o)
	}
	lead := leader.proposer.Leading()
	f()
	mu.Lock()
	defer mu.Unlock()
	require.Empty(s.t, seen)
	require.Same(s.t, lead, leader.proposer.Leading(), "the leader never ceased to lead")
	for _, n := range s.up() {
		if term, ok := terms[n.ID()]; ok {
			require.Equal(s.t, term, n.raft.CurrentTerm(), "the term of %s", n.ID())
		}
	}
}

// awaitDead waits until a member considers another dead.
func (s *sim) awaitDead(n *Node, id string) {
	s.t.Helper()
	for range 1000 {
		if n.failover.Dead(id) {
			return
		}
		time.Sleep(2 * time.Millisecond) // virtual
	}
	s.t.Fatalf("member %s does not take %s for dead", n.ID(), id)
}

// One follower that wrongly considers the leader dead cannot depose it.
func TestSimOneFollowerWronglyDeclaringTheLeaderDeadCausesNoElection(t *testing.T) {
	skipUnderTLS(t)
	runSim(t, 3, nil, func(s *sim) {
		leader, f := s.leader(), s.followers()[0]
		s.converge()
		s.still(func() {
			// It loses its liveness connection and cannot redial, while raft's connections keep working.
			s.net.Mu.Lock()
			s.net.Refuse = func(from, to string) bool { return from == f.ID() && to == leader.ID() }
			s.net.Mu.Unlock()
			s.net.Reset(f.ID(), leader.ID())
			for range 20 {
				time.Sleep(50 * time.Millisecond) // virtual
				require.Nil(t, simPut(leader, "k", "v", time.Second))
			}
			s.awaitDead(f, leader.ID())
			l, term := f.failover.DeadLeader()
			require.Equal(t, leader.ID(), l)
			ctx, cancel := within(time.Second)
			defer cancel()
			for _, other := range s.up() {
				r := other.failover.LeaderDead(ctx, "x", &trivetpb.LeaderDeadRequest{Leader: l, Term: term})
				require.Equal(t, other == f, r.Dead, other.ID())
			}
		})
		s.net.Mu.Lock()
		s.net.Refuse = nil
		s.net.Mu.Unlock()
		time.Sleep(2 * time.Second) // virtual
		require.False(t, f.failover.Dead(leader.ID()), "it looks again")
		s.converge()
	})
}

// A live leader whose connections are closed and refused counts as dead, which costs only an election.
func TestSimLeaderThatRefusesConnectionsIsReplaced(t *testing.T) {
	skipUnderTLS(t)
	runSim(t, 3, nil, func(s *sim) {
		old := s.leader()
		require.Nil(t, simPut(old, "k", "v", time.Second))
		time.Sleep(time.Second) // virtual
		term := old.leads()
		s.net.Mu.Lock()
		s.net.Refuse = func(from, to string) bool { return to == old.ID() }
		s.net.Mu.Unlock()
		began := time.Now()
		for _, f := range s.followers() {
			s.net.Reset(f.ID(), old.ID())
		}
		next := s.leaderAfter(term)
		require.Less(t, time.Since(began), atOnce)
		require.NotEqual(t, old.ID(), next.ID())
		require.Nil(t, simPut(next, "k", "w", time.Second))
		s.net.Mu.Lock()
		s.net.Refuse = nil
		s.net.Mu.Unlock()
		v, err := simGet(old, "k", 5*time.Second)
		require.NoError(t, err)
		require.Equal(t, "w", v)
		s.converge()
	})
}

// A leader that takes itself out of service is replaced at once.
func TestSimFailedLeaderIsReplacedAtOnce(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		old := s.leader()
		s.converge()
		term := old.leads()
		failed := time.Now()
		old.fail(fmt.Errorf("as if the disk had failed"))
		next := s.leaderAfter(term)
		require.Less(t, time.Since(failed), atOnce)
		require.Nil(t, simPut(next, "k", "v", time.Second))
	})
}

// A partition closes no connection, so raft's timeouts decide.
func TestSimPartitionedLeaderIsReplacedOnlyAfterATimeout(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		old := s.leader()
		s.converge()
		term := old.leads()
		s.isolate(old.ID())
		cut := time.Now()
		for s.leader() == old {
			for _, n := range s.up() {
				for _, id := range s.ids {
					require.False(t, n.failover.Dead(id), "%s to %s", id, n.ID())
				}
			}
			time.Sleep(5 * time.Millisecond) // virtual
		}
		s.leaderAfter(term)
		require.GreaterOrEqual(t, time.Since(cut), 200*time.Millisecond, "an election timeout: virtual time")
		s.heal()
		s.converge()
	})
}

// After the first timeout, a silent leader is replaced without waiting for the others' timeouts, whoever has
// the longest log.
func TestSimIsolatedLeaderIsReplacedSoonAfterTheFirstFollowerTimesOut(t *testing.T) {
	longtest.Skip(t)
	runSim(t, 3, nil, func(s *sim) {
		rnd := newRandom(1)
		for range 40 {
			old := s.leader()
			s.converge()
			ctx, cancel := context.WithCancel(context.Background())
			var wg sync.WaitGroup
			for i := range 8 {
				wg.Go(func() {
					for ctx.Err() == nil {
						simPut(old, fmt.Sprint(i), "v", time.Second)
					}
				})
			}
			time.Sleep(time.Duration(rnd.Intn(100_000)) * time.Microsecond) // virtual
			term := old.leads()
			s.isolate(old.ID())
			cut := time.Now()
			s.leaderAfter(term)
			require.Less(t, time.Since(cut), 1200*time.Millisecond)
			cancel()
			wg.Wait()
			s.heal()
		}
	})
}

// Followers that die and return, at once or later, cause no election.
func TestSimRestartOfAFollowerCausesNoLeaderChange(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader, f := s.leader(), s.followers()[0].ID()
		s.converge()
		lead := leader.proposer.Leading()
		for _, away := range []time.Duration{0, time.Millisecond, 50 * time.Millisecond, 3 * time.Second} {
			s.crash(f)
			time.Sleep(away) // virtual
			if away > time.Second {
				s.awaitDead(leader, f)
			}
			s.start(f)
			require.Nil(t, simPut(leader, "k", "v", time.Second))
			time.Sleep(2 * time.Second) // virtual
			require.Same(t, lead, leader.proposer.Leading())
		}
		s.converge()
	})
}

// A leader that restarts almost unnoticed has still lost its leadership, and is soon replaced.
func TestSimQuicklyRestartedLeaderIsReplaced(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		for _, away := range []time.Duration{0, 100 * time.Microsecond, 300 * time.Microsecond, time.Millisecond, 5 * time.Millisecond} {
			old := s.leader()
			s.converge()
			term := old.leads()
			s.crash(old.ID())
			time.Sleep(away) // virtual
			s.start(old.ID())
			began := time.Now()
			next := s.leaderAfter(term)
			require.Less(t, time.Since(began), 2*time.Second)
			require.Nil(t, simPut(next, "k", "v", time.Second))
			s.converge()
		}
	})
}

// A non-voter is not asked, does not count, and never campaigns.
func TestSimNonvotersDoNotCampaign(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader, f, g := s.leader(), s.followers()[0], s.followers()[1]
		require.NoError(t, leader.raft.DemoteVoter(raft.ServerID(g.ID()), 0, time.Second).Error())
		s.converge()
		term := leader.leads()
		s.crash(leader.ID())
		time.Sleep(100 * time.Millisecond) // virtual
		s.awaitDead(f, leader.ID())
		s.awaitDead(g, leader.ID())
		l, _ := g.failover.DeadLeader()
		require.Empty(t, l)
		ctx, cancel := within(time.Second)
		defer cancel()
		r := g.failover.LeaderDead(ctx, "x", &trivetpb.LeaderDeadRequest{Leader: leader.ID(), Term: term})
		require.False(t, r.Dead)
		time.Sleep(3 * time.Second) // virtual
		require.Equal(t, term, g.raft.CurrentTerm(), "one of two voters is no majority")
		require.NotEqual(t, raft.Candidate, g.raft.State())
		s.start(leader.ID())
		s.leaderAfter(term)
		s.converge()
	})
}

// Leaders are killed repeatedly under load. No write is lost or applied twice, no read is stale, and each
// leader is replaced at once.
func TestSimRepeatedLeaderKillsLoseNoWrites(t *testing.T) {
	longtest.Skip(t)
	for _, members := range []int{3, 5} {
		t.Run(fmt.Sprint("members=", members), func(t *testing.T) {
			runSim(t, members, nil, func(s *sim) {
				s.leader()
				rnd := newRandom(int64(members))
				s.net.Mu.Lock()
				s.net.Latency = func() time.Duration { return time.Duration(50+rnd.Intn(300)) * time.Microsecond }
				s.net.Mu.Unlock()
				ctx, cancel := context.WithCancel(context.Background())
				defer cancel()
				wg := s.load(ctx, int64(members), 8, 4)
				defer wg.Wait()
				defer cancel()
				var slow int
				for range 20 {
					old := s.leader()
					term := old.leads()
					if term == 0 {
						continue
					}
					killed := time.Now()
					s.crash(old.ID())
					s.leaderAfter(term)
					if took := time.Since(killed); took >= atOnce {
						t.Logf("%s: term %d took %v", killed.Format("05.000"), term+1, took)
						slow++
					}
					time.Sleep(time.Duration(rnd.Intn(100)) * time.Millisecond) // virtual
					s.start(old.ID())
					time.Sleep(time.Duration(500+rnd.Intn(500)) * time.Millisecond) // virtual
				}
				require.Zero(t, slow, "kills whose leader was not replaced at once")
				cancel()
				wg.Wait()
				s.converge()
				s.checkHistory(500)
				s.checkCounter()
			})
		})
	}
}

// A single write that hangs at a silent leader goes to the next one as soon as that is known, even if nothing
// else is queued.
func TestSimWriteForwardedToAnIsolatedLeaderIsRetriedAtTheNewLeader(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		old, f, g := s.leader(), s.followers()[0], s.followers()[1]
		require.Nil(t, simPut(f, "k", "before", time.Second))
		s.isolate(old.ID())
		done := make(chan *trivetpb.Problem)
		go func() { done <- simPut(f, "k", "v", 5*time.Second) }()
		time.Sleep(10 * time.Millisecond) // virtual: it is in flight
		require.True(t, g.failover.CampaignNow(old.ID()))
		began := time.Now()
		require.Nil(t, <-done)
		require.Less(t, time.Since(began), atOnce)
		s.heal()
		s.converge()
	})
}
