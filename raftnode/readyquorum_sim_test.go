package raftnode

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/memnet"
)

// pollFor calls check every ten milliseconds for the duration d.
func pollFor(d time.Duration, check func()) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(10 * time.Millisecond) { // virtual
		check()
	}
}

// settle converges the cluster, and requires that all members become ready.
func (s *sim) settle() {
	s.t.Helper()
	s.converge()
	time.Sleep(3 * time.Second) // virtual
	for _, n := range s.up() {
		require.Empty(s.t, n.Ready(0), n.ID())
	}
}

func TestSimLeaderWhoseEntriesReachNoQuorumIsNotReady(t *testing.T) {
	// With an even number of voters, half of them are enough to block a commit.
	for _, c := range []struct{ voters, unreached int }{{3, 2}, {4, 2}, {5, 3}} {
		t.Run(fmt.Sprintf("%d of %d", c.unreached, c.voters), func(t *testing.T) {
			runSim(t, c.voters, nil, func(s *sim) {
				s.settle()
				leader, unreached := s.leader(), s.followers()[:c.unreached]
				for _, n := range unreached {
					s.net.Shape(n.ID(), memnet.Shape{MTU: 1400})
				}
				simPut(leader, "large", newRandom(1).noise(2000), leader.cfg.Timing.RPC*3/4)
				require.Same(s.t, leader, s.leader())
				_, public := leader.Readiness(0)
				require.Equal(s.t, []string{"its entries do not reach a quorum"}, public)

				for _, n := range unreached {
					s.net.Shape(n.ID(), memnet.Shape{})
				}
				time.Sleep(leader.cfg.Timing.RPC) // virtual
				s.settle()
			})
		})
	}
}

// The successor's heartbeats are small, so they reach the former leader.
func TestSimLeaderThatSteppedDownForLostEntriesStaysUnready(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.settle()
		leader, healthy := s.leader(), s.followers()[0]
		term := leader.Term()
		s.net.Shape(leader.ID(), memnet.Shape{MTU: 1400})
		simPut(leader, "large", newRandom(1).noise(2000), leader.cfg.Timing.RPC*3/4)
		s.leaderAfter(term)
		require.Nil(s.t, simPut(healthy, "large", newRandom(2).noise(2000), time.Second))
		began := time.Now()
		pollFor(10*time.Second, func() { require.NotEmpty(s.t, leader.Ready(0), "after %v", time.Since(began)) })

		s.net.Shape(leader.ID(), memnet.Shape{})
		time.Sleep(15 * time.Second) // virtual: a verdict of lag is held for ten seconds
		s.settle()
	})
}

func TestSimLeaderStaysReadyWhileItsEntriesAdvance(t *testing.T) {
	for name, c := range map[string]struct{ size, rate int }{
		"large write": {4 << 20, 1 << 20},
		// At 32 KiB/s, heartbeats would wait behind single packets for about as long as the lease of the leader.
		"slow links": {512 << 10, 128 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			withAndWithoutTLS(t, func(s *sim) {
				s.settle()
				leader := s.leader()
				s.limitLinks(c.rate)
				var write sync.WaitGroup
				defer write.Wait()
				write.Go(func() {
					if problem := simPut(leader, "k", newRandom(1).noise(c.size), time.Minute); problem != nil {
						s.t.Error(problem)
					}
				})
				before := leader.store.Index()
				pollFor(2*leader.cfg.Timing.RPC, func() { require.Empty(s.t, leader.Ready(0)) })
				require.Equal(s.t, before, leader.store.Index(), "the transfer must outlast the timeout")
				pollFor(10*time.Second, func() { require.Empty(s.t, leader.Ready(0)) })
			})
		})
	}
}

func TestSimOneBadFollowerDoesNotMakeTheLeaderUnready(t *testing.T) {
	for name, fault := range map[string]func(*sim, string){
		"crashed":             func(s *sim, id string) { s.crash(id) },
		"frozen":              func(s *sim, id string) { s.net.Freeze(id, true) },
		"isolated":            func(s *sim, id string) { s.isolate(id) },
		"loses large packets": func(s *sim, id string) { s.net.Shape(id, memnet.Shape{MTU: 1400}) },
	} {
		t.Run(name, func(t *testing.T) {
			runSim(t, 3, nil, func(s *sim) {
				s.settle()
				leader, rnd := s.leader(), newRandom(1)
				fault(s, s.followers()[0].ID())
				for range 8 {
					require.Nil(s.t, simPut(leader, "k", rnd.noise(2000), time.Second))
					pollFor(time.Second, func() { require.Empty(s.t, leader.Ready(0)) })
				}
			})
		})
	}
}

func TestSimLeaderStaysReadyWhileAllDisksAreSlow(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.settle()
		leader := s.leader()
		for _, id := range s.ids {
			s.delaySyncs(id, leader.cfg.Timing.RPC*3/4)
			defer s.delaySyncs(id, 0)
		}
		var writes sync.WaitGroup
		defer writes.Wait()
		writes.Go(func() { s.writeFor(6 * time.Second) })
		pollFor(6*time.Second, func() { require.Empty(s.t, leader.Ready(0)) })
	})
}

func TestSimOverloadedLeaderWaitsLongerForProgress(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.settle()
		leader, timeout := s.leader(), TimingLAN.RPC
		s.net.Shape(leader.ID(), memnet.Shape{MTU: 1400})
		simPut(leader, "large", newRandom(1).noise(2000), time.Millisecond)
		overload := func() { leader.health.Woke(30*time.Millisecond, 1) } // too short a delay for a verdict of slowness
		pollFor(timeout*7/8, func() {
			overload()
			require.Empty(s.t, leader.Ready(0))
		})
		pollFor(timeout/4, overload)
		_, public := leader.Readiness(0)
		require.Equal(s.t, []string{"its entries do not reach a quorum"}, public)
	})
}
