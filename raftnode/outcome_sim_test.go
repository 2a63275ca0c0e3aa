package raftnode

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/raftnode/internal/memnet"
)

// The load of these tests: ten writes a second.
const (
	steadyValueBytes = 16 << 10
	steadyRate       = 10 * steadyValueBytes
)

// steadily writes through the given members in turn until stop is called.
func (s *sim) steadily(through ...*Node) (stop func()) {
	value := make([]byte, steadyValueBytes)
	rand.NewChaCha8([32]byte{}).Read(value)
	var stopped atomic.Bool
	var writes sync.WaitGroup
	writes.Go(func() {
		for i := 0; !stopped.Load(); i++ {
			n := through[i%len(through)]
			writes.Go(func() { simPut(n, "k", string(value), n.cfg.Timing.RPC) })
			time.Sleep(100 * time.Millisecond) // virtual
		}
	})
	return func() { stopped.Store(true); writes.Wait() }
}

// throughout calls check four times a second.
func throughout(d time.Duration, check func()) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(250 * time.Millisecond) { // virtual
		check()
	}
}

func (s *sim) requireServes(nodes ...*Node) {
	s.t.Helper()
	for _, n := range nodes {
		require.Empty(s.t, n.Ready(0), n.ID())
		require.Nil(s.t, simPut(n, "probe", "v", n.cfg.Timing.RPC), n.ID())
		_, err := simGet(n, "probe", n.cfg.Timing.RPC)
		require.NoError(s.t, err, n.ID())
	}
}

func (s *sim) requireNoVerdict() {
	s.t.Helper()
	for _, n := range s.up() {
		require.Empty(s.t, n.Stats().Slow, n.ID())
	}
}

func (s *sim) limitRate(id string, timesWriteRate float64) {
	s.net.Shape(id, memnet.Shape{Rate: int(timesWriteRate * steadyRate)})
}

func TestSimMemberThatFallsBehindIsNotReadyUntilItKeepsUp(t *testing.T) {
	longtest.Skip(t)
	for _, c := range []struct {
		replica bool
		timing  Timing
		rate    float64
	}{{false, TimingLAN, 0.3}, {false, TimingLAN, 0.8}, {true, TimingLAN, 0.5}, {false, TimingWAN, 0.5}} {
		t.Run(fmt.Sprintf("replica=%v/tick=%v/rate=%v", c.replica, c.timing.Heartbeat, c.rate), func(t *testing.T) {
			runSimWith(t, 3, 1, func(config *Config) { config.Timing = c.timing }, func(s *sim) {
				s.converge()
				tick, leader, sick, other := c.timing.Heartbeat, s.leader(), s.followers()[0], s.followers()[1]
				if c.replica {
					s.join("n4", leader, true)
					sick = s.node("n4")
				}
				defer s.steadily(leader, other)()
				time.Sleep(8 * tick) // virtual
				s.limitRate(sick.ID(), c.rate)
				time.Sleep(32 * tick) // virtual
				throughout(24*tick, func() {
					require.NotEmpty(s.t, sick.Ready(0))
					s.requireServes(leader, other)
				})
				require.Equal(s.t, "lag", sick.Stats().Slow)
				require.True(s.t, sick.Impaired())
				require.Empty(s.t, sick.Ready(1_000_000), "the caller accepts lag")

				s.limitRate(sick.ID(), 0)
				time.Sleep(24 * tick) // virtual
				s.requireServes(sick)
				s.requireNoVerdict()
			})
		})
	}
}

func TestSimAMemberIsLaggingOnlyIfAQuorumIsAhead(t *testing.T) {
	for _, slowFollowers := range []int{0, 1, 2} {
		t.Run(fmt.Sprint(slowFollowers, " slow followers"), func(t *testing.T) {
			runSim(t, 3, nil, func(s *sim) {
				s.converge()
				followers := s.followers()
				defer s.steadily(s.leader())()
				for _, n := range followers[:slowFollowers] {
					s.limitRate(n.ID(), 0.5)
				}
				time.Sleep(8 * time.Second) // virtual
				throughout(6*time.Second, func() {
					for _, n := range s.up() {
						require.Equal(s.t, slowFollowers == 1 && n == followers[0], n.Lagging(), n.ID())
					}
				})
			})
		})
	}
}

func TestSimMemberThatIsBehindIsReadyWhenAQuorumNeedsIt(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.converge()
		leader, sick, other := s.leader(), s.followers()[0], s.followers()[1]
		defer s.steadily(leader)()
		s.limitRate(sick.ID(), 0.7)
		time.Sleep(8 * time.Second) // virtual
		_, public := sick.Readiness(0)
		require.Equal(s.t, []string{"the member is behind"}, public)
		s.crash(other.ID())
		time.Sleep(time.Second) // virtual
		require.Empty(s.t, sick.Ready(0))
	})
}

func TestSimLeaderWithASaturatedLinkTransfersLeadership(t *testing.T) {
	longtest.Skip(t)
	for _, c := range []struct {
		voters int
		timing Timing
		rate   float64
	}{{3, TimingLAN, 0.3}, {3, TimingLAN, 0.8}, {3, TimingLAN, 1.5}, {5, TimingLAN, 3}, {3, TimingWAN, 0.8}} {
		t.Run(fmt.Sprintf("voters=%d/tick=%v/rate=%v", c.voters, c.timing.Heartbeat, c.rate), func(t *testing.T) {
			runSim(t, c.voters, func(config *Config) { config.Timing = c.timing }, func(s *sim) {
				s.converge()
				tick, sick, healthy := c.timing.Heartbeat, s.leader(), s.followers()
				defer s.steadily(healthy...)()
				time.Sleep(8 * tick) // virtual
				s.limitRate(sick.ID(), c.rate)
				began := time.Now()
				for sick.leads() != 0 {
					require.Less(s.t, time.Since(began), 48*tick, "it still leads")
					time.Sleep(tick) // virtual
				}
				t.Log("handed over after", time.Since(began))
				time.Sleep(60*tick - time.Since(began)) // virtual
				throughout(24*tick, func() {
					require.Zero(s.t, sick.leads())
					s.requireServes(healthy...)
					if c.rate < 1 {
						require.NotEmpty(s.t, sick.Ready(0))
					} else {
						s.requireServes(sick) // a follower needs less of its link
					}
				})
				require.Error(s.t, s.leader().transferLeadership(s.deadlineIn(8*tick), sick.ID()))

				s.limitRate(sick.ID(), 0)
				time.Sleep(40 * tick) // virtual
				s.requireServes(sick)
				s.requireNoVerdict()
				require.NoError(s.t, s.leader().transferLeadership(s.deadlineIn(8*tick), sick.ID()))
			})
		})
	}
}

// The leader's own link keeps that follower behind, so the follower's lag must not prevent the transfer.
func TestSimSlowLinkLeaderStepsDownThoughAFollowerIsBehind(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.converge()
		sick, healthy, behind := s.leader(), s.followers()[0], s.followers()[1]
		defer s.steadily(healthy)()
		s.limitRate(behind.ID(), 0.1)
		time.Sleep(8 * time.Second) // virtual
		require.Equal(s.t, "lag", behind.Stats().Slow, "the scenario")
		s.limitRate(sick.ID(), 0.8)
		s.limitRate(behind.ID(), 0)
		time.Sleep(15 * time.Second) // virtual
		require.Zero(s.t, sick.leads())
		s.requireServes(healthy)
	})
}

func (s *sim) deadlineIn(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(s.t.Context(), d)
	s.t.Cleanup(cancel)
	return ctx
}

// addLatency delays what these members send.
func (s *sim) addLatency(d time.Duration, ids ...string) {
	s.delayLinks(func(from, _ string) time.Duration {
		if slices.Contains(ids, from) {
			return d
		}
		return 0
	})
}

func TestSimLeaderWithHighLatencyTransfersLeadership(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.writeFor(2 * time.Second)
		sick := s.leader()
		s.addLatency(180*time.Millisecond, sick.ID())
		s.writeFor(8 * time.Second)
		require.NotSame(s.t, sick, s.leader())
		s.still(func() { s.writeFor(15 * time.Second) })
		require.Equal(s.t, "link", sick.Stats().Slow)
		s.requireServes(s.up()...)

		// It still leads if no other member can.
		require.Nil(s.t, simPut(sick, "k", "v", 2*time.Second))
		leader := s.leader()
		for _, n := range s.followers() {
			if n != sick {
				s.crash(n.ID())
			}
		}
		require.NoError(s.t, leader.Resign(s.deadlineIn(5*time.Second)))
		require.Nil(s.t, simPut(leader, "k", "v", 5*time.Second))
	})
}

func TestSimSlowCommitsAloneDoNotDeposeTheLeader(t *testing.T) {
	longtest.Skip(t)
	everyMember := func(f func(s *sim, id string)) func(*sim) {
		return func(s *sim) {
			for _, id := range s.ids {
				f(s, id)
			}
		}
	}
	for name, c := range map[string]struct {
		timing Timing
		begin  func(*sim)
	}{
		"all links saturated":        {TimingWAN, everyMember(func(s *sim, id string) { s.limitRate(id, 1.5) })},
		"all disks saturated":        {TimingLAN, everyMember(func(s *sim, id string) { s.delaySyncs(id, 700*time.Millisecond) })},
		"all members distant":        {TimingLAN, func(s *sim) { s.addLatency(85*time.Millisecond, s.ids...) }},
		"a leader in another region": {TimingWAN, func(s *sim) { s.addLatency(250*time.Millisecond, s.leader().ID()) }},
		"a quorum of links saturated": {TimingWAN, func(s *sim) {
			s.limitRate(s.leader().ID(), 1.5)
			s.limitRate(s.followers()[0].ID(), 1.5)
		}},
		"large values": {TimingLAN, func(s *sim) {
			everyMember(func(s *sim, id string) { s.limitRate(id, 12) })(s)
			go simPut(s.leader(), "large", strings.Repeat("x", 4<<20), 10*time.Second)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			runSim(t, 3, func(config *Config) { config.Timing = c.timing }, func(s *sim) {
				s.converge()
				defer s.steadily(s.up()...)()
				c.begin(s)
				s.still(func() { throughout(60*c.timing.Heartbeat, s.requireNoVerdict) })
			})
		})
	}
}

func TestSimWANTimingDetectsASlowDiskOnlyIfSyncsExceedTheRoundTrip(t *testing.T) {
	for name, c := range map[string]struct {
		oneWay, sync time.Duration
		slow         bool
	}{
		"zones":   {6 * time.Millisecond, 200 * time.Millisecond, true},
		"regions": {70 * time.Millisecond, 100 * time.Millisecond, false}, // less than the round trip
	} {
		t.Run(name, func(t *testing.T) {
			runSim(t, 3, func(c *Config) { c.Timing = TimingWAN }, func(s *sim) {
				s.addLatency(c.oneWay, s.ids...)
				s.converge()
				sick := s.leader()
				s.delaySyncs(sick.ID(), c.sync)
				require.Equal(s.t, c.slow, s.writeFor(20 * time.Second)[sick.ID()] == "disk")
				require.Equal(s.t, c.slow, s.leader() != sick)
			})
		})
	}
}

func TestSimLeaderWithRecurringDiskStallsTransfersLeadership(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.writeFor(2 * time.Second)
		sick := s.leader()
		for range 6 {
			s.delaySyncs(sick.ID(), 200*time.Millisecond)
			s.writeFor(800 * time.Millisecond)
			s.delaySyncs(sick.ID(), time.Millisecond)
			s.writeFor(2200 * time.Millisecond)
		}
		require.Equal(s.t, "disk", sick.Stats().Slow)
		require.NotSame(s.t, sick, s.leader())
		s.writeFor(20 * time.Second)
		require.Empty(s.t, sick.Ready(0))
	})
}

func TestSimConsecutiveLeadersWithSlowDisksAreEachReplacedPromptly(t *testing.T) {
	runSim(t, 5, nil, func(s *sim) {
		s.writeFor(2 * time.Second)
		for range 2 {
			sick := s.leader()
			s.delaySyncs(sick.ID(), 200*time.Millisecond)
			s.writeFor(4 * time.Second)
			require.NotSame(s.t, sick, s.leader())
		}
	})
}

func TestSimSlowLinkVerdictClearsOnceTheLinkRecovers(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.writeFor(2 * time.Second)
		n := s.leader()
		s.addLatency(100*time.Millisecond, n.ID())
		s.still(func() { require.Empty(s.t, s.writeFor(10*time.Second), "its usual distance is no fault") })
		s.addLatency(180*time.Millisecond, n.ID())
		s.writeFor(10 * time.Second)
		require.Equal(s.t, "link", n.Stats().Slow)
		s.addLatency(100*time.Millisecond, n.ID())
		time.Sleep(30 * time.Second) // virtual
		require.Empty(s.t, n.Stats().Slow)
	})
}
