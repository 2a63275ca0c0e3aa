package raftnode

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/memnet"
	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/readindex"
)

// Which voters a leader's rounds ask, and when. Times are virtual: a round trip is 0.2 ms.

// questions counts the peer requests that a member sends to each other member.
func (s *sim) questions(n *Node) map[string]*atomic.Int64 {
	counts := map[string]*atomic.Int64{}
	for _, id := range s.ids {
		counts[id] = new(atomic.Int64)
	}
	s.net.Mu.Lock()
	defer s.net.Mu.Unlock()
	s.net.OnWrite = func(c *memnet.Conn) memnet.WriteFate {
		s.net.Mu.Lock()
		defer s.net.Mu.Unlock()
		if c.Local == n.ID() && c.Dialled && c.Kind == peer.StreamRequests {
			counts[c.Remote].Add(1)
		}
		return memnet.Delivered
	}
	return counts
}

// read confirms a read on the leader, and returns how long that took.
func (s *sim) read(n *Node) time.Duration {
	s.t.Helper()
	start := time.Now()
	_, err := simGet(n, "end", 5*time.Second)
	require.NoError(s.t, err)
	return time.Since(start)
}

// A round asks one of two others, and two of four.
func TestSimAReadRoundAsksOnlyAQuorum(t *testing.T) {
	skipUnderTLS(t)
	for _, members := range []int{3, 5} {
		runSim(t, members, nil, func(s *sim) {
			leader := s.leader()
			s.converge()
			time.Sleep(2 * readindex.AskAllEvery) // virtual
			s.read(leader)                        // asks all
			time.Sleep(10 * time.Millisecond)
			counts := s.questions(leader)
			for range 20 {
				require.Less(t, s.read(leader), time.Millisecond)
			}
			line, needed := leader.reads.PollOrder(), members/2
			for i, id := range line {
				if i < needed {
					require.EqualValues(t, 20, counts[id].Load(), "%s of %v", id, line)
				} else {
					require.Zero(t, counts[id].Load(), "%s of %v", id, line)
				}
			}
			time.Sleep(readindex.AskAllEvery) // virtual
			s.read(leader)
			for _, id := range line {
				require.NotZero(t, counts[id].Load(), "now and then all are asked")
			}
		})
	}
}

// If the first voter in the order falls silent, it delays one round until the others are asked, and no later
// round.
func TestSimASilentVoterDelaysOnlyOneReadRound(t *testing.T) {
	for _, members := range []int{3, 5} {
		runSim(t, members, farTiming, func(s *sim) {
			leader := s.leader()
			s.converge()
			s.read(leader)
			front := leader.reads.PollOrder()[0]
			s.isolate(front)
			took := s.read(leader)
			require.GreaterOrEqual(t, took, readindex.MinPollWait)
			require.Less(t, took, readindex.MinPollWait+time.Millisecond)
			require.Equal(t, front, leader.reads.PollOrder()[members-2])
			for range 10 {
				require.Less(t, s.read(leader), time.Millisecond)
			}
			for range 5 { // rounds that ask all voters do not wait for it either
				time.Sleep(readindex.AskAllEvery) // virtual
				require.Less(t, s.read(leader), time.Millisecond)
			}
			// The same holds for the next voter, if a quorum is left.
			if members == 5 {
				s.isolate(front, leader.reads.PollOrder()[0])
				require.Less(t, s.read(leader), readindex.MinPollWait+time.Millisecond)
				require.Less(t, s.read(leader), time.Millisecond)
			}
			s.heal()
		})
	}
}

// A dead voter causes no delay, because the others are asked at once.
func TestSimADeadVoterDelaysNoReadRound(t *testing.T) {
	runSim(t, 3, farTiming, func(s *sim) {
		leader := s.leader()
		s.converge()
		s.read(leader)
		front := leader.reads.PollOrder()[0]
		s.crash(front)
		for range 5 {
			require.Less(t, s.read(leader), readindex.MinPollWait)
			require.Equal(t, front, leader.reads.PollOrder()[1])
		}
	})
}

// A closer voter is discovered, although the current one is enough for a quorum.
func TestSimReadRoundsAskTheLowerLatencyVoterFirst(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader := s.leader()
		s.converge()
		s.read(leader)
		front, other := leader.reads.PollOrder()[0], leader.reads.PollOrder()[1]
		s.slowTo(s.node(front), readindex.MinPollWait/2)
		time.Sleep(readindex.AskAllEvery) // virtual
		require.Less(t, s.read(leader), time.Millisecond)
		require.Equal(t, []string{other, front}, leader.reads.PollOrder())
		for range 10 {
			require.Less(t, s.read(leader), time.Millisecond)
		}
	})
}

// Stopping the member fails the waiting readers, and later ones.
func TestSimStoppingFailsWaitingReads(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader := s.leader()
		s.converge()
		s.isolate(leader.ID())
		errs := make(chan error)
		for range 2 { // one is in flight, and one waits for the next round
			go func() {
				_, err := leader.reads.ConfirmLeadership(context.Background())
				errs <- err
			}()
			time.Sleep(10 * time.Millisecond) // virtual
		}
		s.crash(leader.ID())
		require.Error(t, <-errs)
		require.Error(t, <-errs)
		_, err := leader.reads.ConfirmLeadership(context.Background())
		require.True(t, errors.Is(err, errStopped))
	})
}
