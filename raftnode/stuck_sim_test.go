package raftnode

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/groupcommit"
	"trivet/raftnode/internal/memnet"
)

// loopStalls blocks the loops of members.
type loopStalls struct {
	*sim
	applies sync.Map // how long the next entry takes, by member
}

func runLoopStalls(t *testing.T, f func(s *loopStalls, stall func(*Node, time.Duration))) {
	for name, stall := range map[string]func(*loopStalls, *Node, time.Duration){
		"apply": func(s *loopStalls, n *Node, d time.Duration) { s.applies.Store(n.ID(), d) },
		"raft": func(_ *loopStalls, n *Node, d time.Duration) {
			unread := make(chan raft.RPCResponse)
			n.transport.Inject(&raft.AppendEntriesRequest{ProtocolVersion: raft.ProtocolVersionMax}, unread)
			time.AfterFunc(d, func() { <-unread })
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := new(loopStalls)
			runSim(t, 3, func(c *Config) {
				c.onEntry = func(uint64, *trivetpb.Entry) {
					if d, ok := s.applies.LoadAndDelete(c.ID); ok {
						time.Sleep(d.(time.Duration)) // virtual
					}
				}
			}, func(sim *sim) {
				s.sim = sim
				s.converge()
				time.Sleep(3 * time.Second)   // virtual
				defer time.Sleep(time.Minute) // virtual; ends the stalls if the test fails
				f(s, func(n *Node, d time.Duration) { stall(s, n, d) })
			})
		})
	}
}

// lastFailedWrite starts ten writes a second, and returns when the last one that took over a second began.
func lastFailedWrite(via []*Node, d time.Duration, bytes func(i int) int) (last time.Duration) {
	var writers sync.WaitGroup
	failed, rnd := make([]bool, d/(100*time.Millisecond)), newRandom(1)
	for i := range failed {
		value := rnd.noise(bytes(i))
		writers.Go(func() { failed[i] = simPut(via[i%len(via)], "k", value, time.Second) != nil })
		time.Sleep(100 * time.Millisecond) // virtual
	}
	writers.Wait()
	for i, f := range failed {
		if f {
			last = time.Duration(i) * 100 * time.Millisecond
		}
	}
	return last
}

func smallWrites(int) int { return 100 }

func TestSimAStuckLeaderIsReplaced(t *testing.T) {
	runLoopStalls(t, func(s *loopStalls, stall func(*Node, time.Duration)) {
		leader, followers := s.leader(), s.followers()
		leader.health.HandedOver() // rules out the handover of a slow leader
		stall(leader, 15*time.Second)
		require.Less(s.t, lastFailedWrite(followers, 10*time.Second, smallWrites), 3*time.Second)
		require.NotEmpty(s.t, leader.Ready(0))

		time.Sleep(20 * time.Second) // virtual
		require.Empty(s.t, leader.Ready(0))
		s.makeLead(leader)
		s.converge()
	})
}

func TestSimAStuckLeaderIsReplacedThoughAVoterIsBehind(t *testing.T) {
	longtest.Skip(t)
	runLoopStalls(t, func(s *loopStalls, stall func(*Node, time.Duration)) {
		leader, current, behind := s.leader(), s.followers()[0], s.followers()[1]
		leader.health.HandedOver()
		s.applies.Store(behind.ID(), 15*time.Second)
		for range 3 {
			require.Nil(s.t, simPut(leader, "k", "v", time.Second))
		}
		stall(leader, 15*time.Second)
		require.Nil(s.t, simPut(current, "k", "v", 8*time.Second))
	})
}

func TestSimStallOnAllMembersCausesNoElection(t *testing.T) {
	longtest.Skip(t)
	runLoopStalls(t, func(s *loopStalls, stall func(*Node, time.Duration)) {
		leader, term := s.leader(), s.leader().Term()
		for _, n := range s.followers() {
			stall(n, 20*time.Second)
		}
		stall(leader, 20*time.Second+500*time.Millisecond)
		require.Nil(s.t, simPut(leader, "k", "v", 30*time.Second))
		time.Sleep(10 * time.Second) // virtual
		require.Equal(s.t, term, s.leader().Term())
	})
}

func TestSimAStuckFollowerCausesNoElection(t *testing.T) {
	longtest.Skip(t)
	runLoopStalls(t, func(s *loopStalls, stall func(*Node, time.Duration)) {
		leader, term := s.leader(), s.leader().Term()
		stall(s.followers()[0], 10*time.Second)
		require.Zero(s.t, lastFailedWrite([]*Node{leader}, 15*time.Second, smallWrites))
		require.Equal(s.t, term, s.leader().Term())
	})
}

func nearPeers(c *Config) { c.inFlight = groupcommit.MaxInFlight }

func TestSimALeaderThatLosesJumboFramesIsReplaced(t *testing.T) {
	runSim(t, 3, nearPeers, func(s *sim) {
		s.converge()
		lastFailedWrite(s.up(), 3*time.Second, smallWrites)
		s.net.Shape(s.leader().ID(), memnet.Shape{MTU: 8900})
		fewLarge := func(i int) int {
			if i%50 < 2 {
				return 12 << 10
			}
			return 100
		}
		require.Less(s.t, lastFailedWrite(s.followers(), 30*time.Second, fewLarge), 15*time.Second)
	})
}

// About one run in forty does not reach the fault, so the scenario is repeated.
func TestSimTwoVotersThatLoseLargePacketsDoNotAlternateAsLeader(t *testing.T) {
	for range longtest.Size(1, 4) {
		loseLargePacketsOfTwoVoters(t)
	}
}

func loseLargePacketsOfTwoVoters(t *testing.T) {
	runSim(t, 5, nearPeers, func(s *sim) {
		s.converge()
		_, err := s.leader().Transfer(s.t.Context(), "n1")
		require.NoError(s.t, err)
		lastFailedWrite(s.up(), time.Second, smallWrites)
		// Each wins while the other has the same log as the rest, and then appends an entry that it cannot send.
		ctx, cancel := context.WithCancel(s.t.Context())
		var writers sync.WaitGroup
		defer writers.Wait()
		defer cancel()
		for _, n := range s.up()[:2] {
			s.net.Shape(n.ID(), memnet.Shape{MTU: 1400})
			writers.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) { // virtual
					simPut(n, "large", strings.Repeat("v", 4<<10), time.Second)
				}
			})
		}
		require.Less(s.t, lastFailedWrite(s.up()[2:], 20*time.Second, smallWrites), 10*time.Second)
	})
}

func TestSimSuccessorOfASlowLeaderIsReplacedIfItsDiskAlsoBecomesSlow(t *testing.T) {
	runSim(t, 3, nearPeers, func(s *sim) {
		s.converge()
		lastFailedWrite(s.up(), 3*time.Second, smallWrites)
		first := s.leader()
		s.delaySyncs(first.ID(), 400*time.Millisecond)
		for s.leader() == first {
			simPut(first, "k", "v", time.Second)
		}
		s.delaySyncs(first.ID(), time.Millisecond)
		lastFailedWrite(s.up(), 12*time.Second, smallWrites)
		s.delaySyncs(s.leader().ID(), 1500*time.Millisecond)
		require.Less(s.t, lastFailedWrite(s.followers(), 20*time.Second, smallWrites), 5*time.Second)
	})
}
