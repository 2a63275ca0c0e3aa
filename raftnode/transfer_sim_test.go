package raftnode

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/memnet"
	"trivet/raftnode/internal/peer"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// Leadership moves to the named voter under load. No write fails, or waits longer than an election.
func TestSimTransferLeadership(t *testing.T) {
	runSim(t, 5, nil, func(s *sim) {
		s.leader()
		ctx, cancel := within(10 * time.Second)
		defer cancel()
		var wg sync.WaitGroup
		var longest [16]time.Duration
		for i := range longest {
			wg.Go(func() {
				n := s.up()[i%len(s.ids)]
				for ctx.Err() == nil {
					start := time.Now()
					if p := simPut(n, fmt.Sprint("w", i), "v", 10*time.Second); p != nil {
						t.Errorf("a write failed: %v", p)
						return
					}
					longest[i] = max(longest[i], time.Since(start))
				}
			})
		}
		for round := range 20 {
			time.Sleep(50 * time.Millisecond) // virtual
			from, to := s.leader(), s.up()[round%len(s.ids)]
			require.NoError(t, from.transferLeadership(ctx, to.ID()))
			// The old leader's queue hears of the end of its term a moment after raft.
			require.Equal(t, to.ID(), s.leaderAfter(to.Term()-1).ID())
			require.Equal(t, to.ID(), from.leaderID(), "whoever asked for it sees it")
			for s.leader().transferLeadership(ctx, "") != nil {
				t.Error("to anybody: failed")
				return
			}
		}
		cancel()
		wg.Wait()
		for i, l := range longest {
			require.Less(t, l, 40*time.Millisecond, "writer %d, in virtual time", i)
		}
		s.converge()
	})
}

// An impossible transfer fails with a specific error, and changes nothing.
func TestSimImpossibleLeadershipTransferIsRefused(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader, f, g := s.leader(), s.followers()[0], s.followers()[1]
		term := leader.leads()
		transfer := func(n *Node, to string) error {
			ctx, cancel := within(time.Second)
			defer cancel()
			return n.transferLeadership(ctx, to)
		}
		require.ErrorIs(t, transfer(f, g.ID()), errNotLeader)
		require.ErrorIs(t, transfer(f, f.ID()), errNotLeader)
		require.ErrorIs(t, transfer(leader, "nobody"), errNotVoter)
		require.NoError(t, transfer(leader, leader.ID()), "it leads already")

		// Writes are not paused for an isolated target.
		s.isolate(f.ID())
		held := time.Now()
		require.ErrorIs(t, transfer(leader, f.ID()), errNotCaughtUp)
		require.Equal(t, time.Second, time.Since(held), "as long as the context lets it")
		require.Nil(t, simPut(leader, "k", "v", 10*time.Millisecond))
		s.heal()

		// A stopping member does not take over, so the other does.
		require.NoError(t, g.Resign(context.Background()))
		require.NotEmpty(t, g.Ready(0))
		require.ErrorContains(t, transfer(leader, g.ID()), "all other voters are down")
		require.ErrorIs(t, transfer(leader, g.ID()), errNotCaughtUp)
		require.Equal(t, term, leader.leads())
		require.NoError(t, transfer(leader, ""))
		require.Equal(t, f.ID(), s.leaderAfter(term).ID())

		// A non-voter cannot lead.
		require.NoError(t, f.raft.DemoteVoter(raft.ServerID(g.ID()), 0, time.Second).Error())
		require.ErrorIs(t, transfer(f, g.ID()), errNotVoter)
		s.crash(leader.ID())
		s.start(leader.ID())
	})
}

// Just after an election, a voter knows the term but not yet its leader.
func TestSimLeadershipTransferWaitsUntilTheTargetKnowsTheLeader(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.converge()
		old, followers := s.leader(), s.followers()
		leader, target := followers[0], followers[1]
		// The target gets the vote request, but for a while no entries or heartbeats.
		heals := time.Now().Add(leader.cfg.Timing.Election / 4)
		s.net.Mu.Lock()
		s.net.OnWrite = func(c *memnet.Conn) memnet.WriteFate {
			if c.Local == leader.ID() && c.Remote == target.ID() && c.Dialled && c.Kind == peer.StreamRaft &&
				leader.raft.State() == raft.Leader && time.Now().Before(heals) {
				return memnet.Lost
			}
			return memnet.Delivered
		}
		s.net.Mu.Unlock()
		ctx, cancel := within(5 * time.Second)
		defer cancel()
		require.NoError(t, old.transferLeadership(ctx, leader.ID()))
		time.Sleep(time.Until(heals) / 2) // virtual
		require.Equal(t, leader.leads(), target.raft.CurrentTerm())
		require.NotEqual(t, leader.ID(), target.leaderID())

		require.NoError(t, leader.transferLeadership(ctx, target.ID()))
		require.Equal(t, raft.Leader, target.raft.State())
	})
}

// A voter that lost a requested election remains a candidate until that times out.
func TestSimTransferSucceedsToAVoterThatJustLostAnElection(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.converge()
		old, followers := s.leader(), s.followers()
		leader, target := followers[0], followers[1]
		ctx, cancel := within(5 * time.Second)
		defer cancel()
		// Both campaign in the same term, but the old leader does not hear the target.
		s.net.Mu.Lock()
		s.net.OnWrite = func(c *memnet.Conn) memnet.WriteFate {
			if c.Local == target.ID() && c.Dialled && leader.leads() == 0 {
				return memnet.Lost
			}
			return memnet.Delivered
		}
		s.net.Mu.Unlock()
		term := old.leads()
		require.True(t, target.failover.CampaignNow(old.ID()))
		time.Sleep(5 * time.Millisecond) // virtual
		leader.failover.CampaignNow(old.ID())
		require.Equal(t, leader.ID(), s.leaderAfter(term).ID())
		time.Sleep(5 * time.Millisecond) // virtual
		require.Equal(t, raft.Candidate, target.raft.State())
		s.net.Mu.Lock()
		s.net.OnWrite = nil
		s.net.Mu.Unlock()

		done := make(chan error, 1)
		go func() { done <- leader.transferLeadership(ctx, target.ID()) }()
		time.Sleep(10 * time.Millisecond) // virtual
		require.Nil(t, simPut(leader, "k", "v", 50*time.Millisecond), "writes do not wait for the target")
		require.NoError(t, <-done)
	})
}

// A request that needs a transfer moves on to the next leader if the term ends first.
func TestSimTransferIsRetriedAtTheWinnerOfAnElection(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.converge()
		old, followers := s.leader(), s.followers()
		winner, target := followers[0], followers[1]
		ctx, cancel := within(10 * time.Second)
		defer cancel()
		s.isolate(target.ID())
		done := make(chan error, 1)
		go func() {
			_, err := old.changeMembers(ctx, &trivetpb.MembershipRequest{Change: trivetpb.MembershipRequest_TRANSFER, Id: target.ID()})
			done <- err
		}()
		time.Sleep(10 * time.Millisecond) // virtual
		term := old.leads()
		require.True(t, winner.failover.CampaignNow(old.ID()))
		s.leaderAfter(term)
		time.Sleep(2 * old.cfg.Timing.Election) // virtual: the old leader gives up on the target
		s.heal()
		require.NoError(t, <-done)
		require.Equal(t, raft.Leader, target.raft.State())
	})
}

// If the target dies during a transfer, the transfer fails and the leader resumes the queued writes.
func TestSimTransferFailsIfItsTargetDies(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader, f := s.leader(), s.followers()[0]
		ctx, cancel := within(5 * time.Second)
		defer cancel()
		time.Sleep(time.Second) // virtual: all is applied everywhere
		term := leader.leads()
		// It accepts the request, and nothing that it sends arrives from then on.
		s.net.Mu.Lock()
		s.net.OnWrite = func(c *memnet.Conn) memnet.WriteFate {
			if c.Local == f.ID() && f.raft.State() == raft.Candidate {
				return memnet.Lost
			}
			return memnet.Delivered
		}
		s.net.Mu.Unlock()
		done := make(chan error)
		go func() { done <- leader.transferLeadership(ctx, f.ID()) }()
		time.Sleep(10 * time.Millisecond) // virtual
		start := time.Now()
		require.Nil(t, simPut(leader, "k", "v", 5*time.Second), "it waits, and is written after all")
		require.Less(t, time.Since(start), time.Second)
		require.ErrorIs(t, <-done, errNotElected)
		require.Equal(t, term, leader.leads())
	})
}

// A target whose response is lost may be campaigning, so the leader waits for it instead of asking a rival.
func TestSimTransferAwaitsATargetWhoseResponseIsLost(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader, f := s.leader(), s.followers()[0]
		s.converge()
		s.net.Mu.Lock()
		s.net.OnWrite = func(c *memnet.Conn) memnet.WriteFate {
			if c.Local == f.ID() {
				return memnet.Lost
			}
			return memnet.Delivered
		}
		s.net.Mu.Unlock()
		ctx, cancel := within(5 * time.Second)
		defer cancel()
		term := leader.leads()
		require.NoError(t, leader.requestCampaign(ctx, term, f.ID(), leader.raft.LastIndex()))
		for f.raft.CurrentTerm() == term { // it does campaign
			time.Sleep(time.Millisecond) // virtual
		}
	})
}

// A member that has resigned is not elected again, and keeps serving.
func TestSimResignedMemberServesButIsNotReelected(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		old := s.leader()
		ctx, cancel := within(5 * time.Second)
		defer cancel()
		term := old.leads()
		require.NoError(t, old.Resign(ctx))
		require.NotEqual(t, old.ID(), s.leaderAfter(term).ID())
		require.Contains(t, old.Ready(0), "the member is stopping")
		for range 5 {
			leader := s.leader()
			term = leader.leads()
			require.NoError(t, leader.transferLeadership(ctx, ""))
			require.NotEqual(t, old.ID(), s.leaderAfter(term).ID())
			require.Nil(t, simPut(old, "k", "v", time.Second))
			_, err := simGet(old, "k", time.Second)
			require.NoError(t, err)
		}
		require.NoError(t, old.Close(ctx))
	})
}

// If all members are stopped at once, none waits for another to take over.
func TestSimStoppingAllMembersAtOnceWaitsForNoSuccessor(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.leader()
		s.converge()
		ctx, cancel := within(5 * time.Second)
		defer cancel()
		start := time.Now()
		var wg sync.WaitGroup
		for _, n := range s.up() {
			wg.Go(func() { n.Close(ctx) })
		}
		wg.Wait()
		require.Less(t, time.Since(start), time.Second) // virtual
	})
}

// The former leader stops before it learns who has won. A loop that missed that would spin, and stop virtual time.
func TestSimTransferEndsWhenItsMemberStops(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.converge()
		old, to := s.leader(), s.followers()[0].ID()
		s.delaySyncs(to, 20*time.Millisecond)
		ended := make(chan error, 1)
		go func() { ended <- old.transferLeadership(s.t.Context(), to) }()
		for old.leads() != 0 {
			time.Sleep(100 * time.Microsecond) // virtual
		}
		s.crash(old.ID())
		require.ErrorIs(s.t, <-ended, errStopped)
	})
}

// A retry at the new leader would transfer leadership back.
func TestSimATransferWithoutATargetRunsOnceIfItsResponseIsLost(t *testing.T) {
	for _, via := range []string{"n2", "n3"} { // one of them is the successor
		t.Run(via, func(t *testing.T) {
			runSim(t, 3, nil, func(s *sim) {
				old := s.node("n1")
				s.makeLead(old)
				s.converge()
				term := old.Term()
				var reset sync.Once
				s.loseWrites(func(from, to string) (lost bool) {
					if from == old.ID() && to == via && old.leaderID() != "" && old.leaderID() != old.ID() {
						reset.Do(func() {
							lost = true
							go s.net.Reset(via, old.ID())
						})
					}
					return lost
				})
				ctx, cancel := within(5 * time.Second)
				defer cancel()
				leader, err := s.node(via).Transfer(ctx, "")
				require.NoError(s.t, err)
				require.NotEqual(s.t, old.ID(), leader)
				require.Equal(s.t, leader, s.leader().ID())
				require.Equal(s.t, term+1, s.leader().Term())
			})
		})
	}
}

func TestSimTransferFailsIfItsTargetIsDemotedMeanwhile(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.converge()
		leader, target := s.leader(), s.followers()[0]
		term := leader.leads()
		ctx, cancel := within(time.Minute)
		defer cancel()
		// The transfer waits for its isolated target, which is still a voter when the transfer begins.
		s.isolate(target.ID())
		transferred := make(chan error, 1)
		go func() { transferred <- leader.transferLeadership(ctx, target.ID()) }()
		synctest.Wait()
		require.NoError(t, leader.raft.DemoteVoter(raft.ServerID(target.ID()), 0, time.Second).Error())
		s.heal()
		require.ErrorContains(t, <-transferred, "is not a voter")
		require.Equal(t, term, leader.leads())
	})
}
