package raftnode

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func (s *sim) delaySyncs(id string, d time.Duration) {
	s.onDisk(id, func(disk *simDisk) { disk.Delay = func() time.Duration { return d } })
}

func (s *sim) delayLinks(delay func(from, to string) time.Duration) {
	s.net.Mu.Lock()
	defer s.net.Mu.Unlock()
	s.net.Delay = delay
}

// retransmission is the delay that TCP makes of packet loss.
func retransmission(rnd *random, lossPercent int) time.Duration {
	if rnd.Intn(100) < lossPercent {
		return 200 * time.Millisecond
	}
	return 0
}

// writeFor writes ten times a second, and returns the last cause that each slow member gave. It fails the
// test if those are ever more than a minority.
func (s *sim) writeFor(d time.Duration) map[string]string {
	s.t.Helper()
	var writes sync.WaitGroup
	defer writes.Wait()
	causes := map[string]string{}
	for i := range int(d / (100 * time.Millisecond)) {
		up := s.up()
		writes.Go(func() { simPut(up[i%len(up)], "k", "v", 100*time.Millisecond) })
		time.Sleep(100 * time.Millisecond) // virtual
		slow := 0
		for _, n := range up {
			if cause := n.Stats().Slow; cause != "" {
				causes[n.ID()] = cause
				slow++
			}
		}
		require.LessOrEqual(s.t, slow, (len(s.ids)-1)/2)
	}
	return causes
}

func TestSimSlowLeaderStandsAsideUntilItRecovers(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.writeFor(2 * time.Second)
		sick := s.leader()
		s.delaySyncs(sick.ID(), 200*time.Millisecond)
		require.Equal(t, map[string]string{sick.ID(): "disk"}, s.writeFor(4*time.Second))
		require.NotSame(t, sick, s.leader())
		require.True(t, sick.Impaired())
		status, err := s.leader().Cluster(s.t.Context())
		require.NoError(t, err)
		for _, m := range status.Members {
			require.Equal(t, m.ID == sick.ID(), strings.Contains(m.Reason, "the member is slow: its disk writes took 200ms"), m.Reason)
		}

		require.ErrorContains(t, s.leader().TransferLeadership(s.t.Context(), sick.ID()), "is slow")
		for range 4 {
			require.NoError(t, s.leader().TransferLeadership(s.t.Context(), ""))
			s.writeFor(time.Second)
			require.NotSame(t, sick, s.leader())
		}

		s.delaySyncs(sick.ID(), time.Millisecond)
		s.still(func() { s.writeFor(12 * time.Second) })
		require.Empty(t, sick.Ready(0))
		require.False(t, sick.Impaired())
		require.NoError(t, s.leader().TransferLeadership(s.t.Context(), sick.ID()))
	})
}

func TestSimSlowMemberDoesNotReplaceALostLeader(t *testing.T) {
	runSim(t, 5, nil, func(s *sim) {
		s.writeFor(2 * time.Second)
		sick := s.followers()[0] // the first in rank
		s.delaySyncs(sick.ID(), 60*time.Millisecond)
		require.Len(t, s.writeFor(3*time.Second), 1)
		s.converge()
		term := s.leader().Term()
		s.crash(s.leader().ID())
		require.NotSame(t, sick, s.leaderAfter(term))
	})
}

func TestSimSlowMemberServesWhenAQuorumNeedsIt(t *testing.T) {
	for name, lose := range map[string]func(*sim, *Node){
		"crashed":  func(s *sim, n *Node) { s.crash(n.ID()) },
		"isolated": func(s *sim, n *Node) { s.isolate(n.ID()) },
		"stopping": func(s *sim, n *Node) { require.NoError(s.t, n.Resign(context.Background())) },
		"as slow":  func(s *sim, n *Node) { s.delaySyncs(n.ID(), 60*time.Millisecond) },
	} {
		t.Run(name, func(t *testing.T) {
			runSim(t, 3, nil, func(s *sim) {
				s.writeFor(2 * time.Second)
				sick := s.followers()[0]
				s.delaySyncs(sick.ID(), 60*time.Millisecond)
				require.Len(t, s.writeFor(3*time.Second), 1)
				lose(s, s.leader())
				s.writeFor(3 * time.Second)
				require.Empty(t, sick.Ready(0))
				require.Nil(t, simPut(sick, "k", "v", time.Second))
			})
		})
	}
}

func TestSimSlownessThatFollowsTheLeaderMovesItRarely(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.writeFor(2 * time.Second)
		first := s.leader().Term()
		for range 50 {
			for _, n := range s.followers() {
				s.delaySyncs(n.ID(), time.Millisecond)
			}
			s.delaySyncs(s.leader().ID(), 60*time.Millisecond)
			s.writeFor(time.Second)
		}
		require.Equal(t, first+2, s.leader().Term())
	})
}

func TestSimNoMemberIsSlowWithoutAHealthyContrast(t *testing.T) {
	for name, begin := range map[string]func(*sim, *random){
		"all disks slow": func(s *sim, _ *random) {
			for i, id := range s.ids {
				s.delaySyncs(id, time.Duration(i+1)*40*time.Millisecond)
			}
		},
		"a quorum of disks slow": func(s *sim, _ *random) {
			s.delaySyncs(s.leader().ID(), 200*time.Millisecond)
			s.delaySyncs(s.followers()[0].ID(), 200*time.Millisecond)
		},
		"one stall of a second": func(s *sim, _ *random) {
			id := s.leader().ID()
			s.delaySyncs(id, 900*time.Millisecond)
			time.AfterFunc(200*time.Millisecond, func() { s.delaySyncs(id, time.Millisecond) })
		},
		"a distant leader": func(s *sim, rnd *random) {
			far := s.leader().ID()
			s.delayLinks(func(from, to string) time.Duration {
				if from != far && to != far {
					return 0
				}
				return time.Duration(40+rnd.Intn(40)) * time.Millisecond
			})
		},
		"loss on all links": func(s *sim, rnd *random) {
			s.delayLinks(func(_, _ string) time.Duration { return retransmission(rnd, 3) / 2 })
		},
	} {
		first, seeds := simSeeds(t, 1)
		for seed := first; seed < first+seeds; seed++ {
			t.Run(fmt.Sprint(name, "/seed=", seed), func(t *testing.T) {
				runSim(t, 3, nil, func(s *sim) {
					s.writeFor(2 * time.Second)
					begin(s, newRandom(int64(seed)))
					s.still(func() { require.Empty(t, s.writeFor(15*time.Second)) })
				})
			})
		}
	}
}

func TestSimOverloadDelaysHeartbeatsWithoutAnElection(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.writeFor(2 * time.Second)
		leader, term := s.leader(), s.leader().Term()
		overloadFor := func(d time.Duration) {
			for range d / time.Second {
				leader.health.Woke(100*time.Millisecond, 1)
				s.writeFor(time.Second)
			}
		}
		overloadFor(time.Second)
		s.delayLinks(func(from, _ string) time.Duration {
			if from != leader.ID() {
				return 0
			}
			return 700 * time.Millisecond
		})
		overloadFor(10 * time.Second)
		require.Equal(t, term, leader.leads())

		s.isolate(leader.ID())
		overloadFor(4 * time.Second)
		require.Zero(t, leader.leads(), "patience has a limit")
		require.NotSame(t, leader, s.leader())
	})
}
