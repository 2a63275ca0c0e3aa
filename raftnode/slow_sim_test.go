package raftnode

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/raftnode/internal/capacity"
)

func (s *sim) delaySyncs(id string, d time.Duration) {
	s.onDisk(id, func(disk *simDisk) { disk.Delay = func() time.Duration { return d } })
}

func (s *sim) delayLinks(delay func(from, to string) time.Duration) {
	s.net.Mu.Lock()
	defer s.net.Mu.Unlock()
	s.net.Delay = delay
}

// retransmission returns the random delay that packet loss causes on a TCP connection.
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

func TestSimSlowLeaderDeclinesLeadershipUntilItRecovers(t *testing.T) {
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

		require.ErrorContains(t, s.leader().transferLeadership(s.t.Context(), sick.ID()), "is slow")
		for range 4 {
			require.NoError(t, s.leader().transferLeadership(s.t.Context(), ""))
			s.writeFor(time.Second)
			require.NotSame(t, sick, s.leader())
		}

		s.delaySyncs(sick.ID(), time.Millisecond)
		s.still(func() { s.writeFor(12 * time.Second) })
		require.Empty(t, sick.Ready(0))
		require.False(t, sick.Impaired())
		require.NoError(t, s.leader().transferLeadership(s.t.Context(), sick.ID()))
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

func TestSimLeadershipRarelyMovesIfEveryLeaderBecomesSlow(t *testing.T) {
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
		require.InDelta(t, first+3, s.leader().Term(), 1, "at most two handovers in 30 seconds")
	})
}

func TestSimSharedOrBriefDelaysMarkNoMemberAsSlow(t *testing.T) {
	longtest.Skip(t)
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

func TestSimDelayedHeartbeatsOfAnOverloadedLeaderCauseNoElection(t *testing.T) {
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

func TestSimOverloadedVotersElectALeader(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.converge()
		survivors := s.followers()
		s.addLatency(350*time.Millisecond, s.ids...) // a round trip outlasts every election timeout
		s.crash(s.leader().ID())
		for began := time.Now(); survivors[0].leads()+survivors[1].leads() == 0; time.Sleep(50 * time.Millisecond) { // virtual
			require.Less(t, time.Since(began), time.Minute, "there is no leader")
			for _, n := range survivors {
				n.health.Woke(100*time.Millisecond, 1)
			}
		}
	})
}

func TestSimSlowMemberAndFullDiskMemberAreNotBothUnready(t *testing.T) {
	longtest.Skip(t)
	// With these delays, both members reach their verdicts at about the same time.
	for phase := 4 * time.Second; phase <= 5*time.Second; phase += capacity.Interval / 2 {
		var used simDisks
		runSim(t, 3, used.configure, func(s *sim) {
			s.makeLead(s.node("n3"))
			require.Nil(t, simPut(s.leader(), "a", strings.Repeat("x", 1<<20), time.Second))
			s.writeFor(2 * time.Second)
			time.AfterFunc(3*time.Second, func() { used[0].Store(1024 - 150) })
			time.AfterFunc(phase, func() { s.delaySyncs("n2", 60*time.Millisecond) })
			var both time.Duration
			for range 110 {
				s.writeFor(100 * time.Millisecond)
				if len(s.node("n1").Ready(0)) > 0 && len(s.node("n2").Ready(0)) > 0 {
					both += 100 * time.Millisecond
				}
			}
			require.LessOrEqual(s.t, both, 600*time.Millisecond, "only until the next probe and tick")
		})
	}
}

func TestSimLeaderResignsToASlowMemberIfTheOtherFallsSilent(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.writeFor(2 * time.Second)
		leader, sick, other := s.leader(), s.followers()[0], s.followers()[1]
		s.delaySyncs(sick.ID(), 60*time.Millisecond)
		require.Len(t, s.writeFor(3*time.Second), 1)
		s.isolate(other.ID())
		ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Second)
		defer cancel()
		require.NoError(t, leader.Resign(ctx))
	})
}

func TestSimReplicasBehindALossyLinkStayReady(t *testing.T) {
	runSimWith(t, 3, 2, nil, func(s *sim) {
		s.join("n4", s.leader(), true)
		s.join("n5", s.leader(), true)
		s.writeFor(2 * time.Second)
		rnd := newRandom(1)
		s.delayLinks(func(_, to string) time.Duration {
			if to != "n4" && to != "n5" {
				return 0
			}
			return 10*time.Millisecond + retransmission(rnd, 10)
		})
		require.Empty(t, s.writeFor(15*time.Second))

		s.delaySyncs("n4", 200*time.Millisecond)
		require.Equal(t, map[string]string{"n4": "disk"}, s.writeFor(6*time.Second))
	})
}

func TestSimQuorumWithAVerySlowDiskElectsALeader(t *testing.T) {
	for _, write := range []time.Duration{400 * time.Millisecond, 1200 * time.Millisecond} {
		for rank := range 2 {
			t.Run(fmt.Sprint(write, "/", rank), func(t *testing.T) {
				runSim(t, 3, nil, func(s *sim) {
					s.converge()
					followers := s.followers()
					s.delaySyncs(followers[rank].ID(), write)
					defer s.delaySyncs(followers[rank].ID(), 0)
					s.crash(s.leader().ID())
					healthy := followers[1-rank]
					require.Nil(t, simPut(healthy, "k", "v", 30*write))
					require.Equal(t, TimingLAN.Election, healthy.raft.ReloadableConfig().ElectionTimeout)
				})
			})
		}
	}
}
