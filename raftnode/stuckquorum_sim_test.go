package raftnode

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
)

// Stuck leaders whose peers are not all available.

// The leader cannot step down, but must not look healthy while it completes no write.
func TestSimAStuckLeaderIsUnreadyWhileAVoterIsDown(t *testing.T) {
	longtest.Skip(t)
	runLoopStalls(t, func(s *loopStalls, stall func(*Node, time.Duration)) {
		leader := s.leader()
		s.crash(s.followers()[0].ID())
		stall(leader, 55*time.Second)
		for range 10 {
			require.NotNil(s.t, simPut(leader, "k", "v", 5*time.Second), "the scenario")
		}
		require.NotEmpty(s.t, leader.Ready(0))
	})
}

// A voter's absence is no evidence that the entry is slow for all.
func TestSimAStuckLeaderIsReplacedOnceAVoterReturns(t *testing.T) {
	longtest.Skip(t)
	runLoopStalls(t, func(s *loopStalls, stall func(*Node, time.Duration)) {
		leader, stays, away := s.leader(), s.followers()[0], s.followers()[1].ID()
		s.crash(away)
		stall(leader, 90*time.Second)
		require.NotNil(s.t, simPut(leader, "k", "v", 30*time.Second), "the scenario")
		leader.health.HandedOver() // rules out the handover of a slow leader
		s.start(away)
		returned := time.Now()
		require.Nil(s.t, simPut(stays, "k", "v", 50*time.Second))
		require.Less(s.t, time.Since(returned), 5*time.Second)
	})
}

func TestSimAStuckMemberDeclinesLeadershipAfterAVoterRestarts(t *testing.T) {
	longtest.Skip(t)
	runLoopStalls(t, func(s *loopStalls, stall func(*Node, time.Duration)) {
		stuck, via := s.leader(), s.followers()[0]
		stall(stuck, 55*time.Second)
		require.Nil(s.t, simPut(via, "k", "v", 10*time.Second))
		time.Sleep(20 * time.Second) // virtual
		successor := s.leader().ID()
		stuck.health.HandedOver()
		s.crash(successor)
		time.Sleep(2 * time.Second) // virtual
		require.Nil(s.t, simPut(s.start(successor), "k", "v", 8*time.Second))
		time.Sleep(5 * time.Second) // virtual
		require.NotEmpty(s.t, stuck.Ready(0))
	})
}

// A voter's brief stall excuses only its own length, and not all the time before it.
func TestSimStuckMemberIsDetectedDespiteAVotersBriefStall(t *testing.T) {
	runLoopStalls(t, func(s *loopStalls, stall func(*Node, time.Duration)) {
		stuck, voter, other := s.leader(), s.followers()[0], s.followers()[1]
		stuck.health.HandedOver()
		stall(stuck, 60*time.Second)
		require.Nil(s.t, simPut(voter, "k", "v", 10*time.Second))
		time.Sleep(30 * time.Second) // virtual
		require.True(s.t, stuck.loops.stuck.Load(), "the scenario")

		if voter == s.leader() {
			voter = other
		}
		brief, unread := voter.cfg.Timing.RPC/2+time.Second, make(chan raft.RPCResponse)
		voter.transport.Inject(&raft.AppendEntriesRequest{ProtocolVersion: raft.ProtocolVersionMax}, unread)
		time.Sleep(brief) // virtual
		<-unread
		time.Sleep(brief + 3*time.Second) // virtual
		require.True(s.t, stuck.loops.stuck.Load(), "it may campaign again")
	})
}
