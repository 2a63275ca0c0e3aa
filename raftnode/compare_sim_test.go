package raftnode

import (
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/statecheck"
)

// Members whose state diverges through a fault that no checksum detects.

// corrupting runs a cluster of n members. Those passed to corrupt each misapply writes of the key "corrupt"
// differently.
func corrupting(t *testing.T, n int, f func(s *sim, corrupt func(ids ...string))) {
	var victims sync.Map // by id
	runSim(t, n, func(c *Config) {
		id := c.ID
		c.onApplied = nil // it would fail the test
		c.SnapshotBytes = 4 << 10
		c.onEntry = func(_ uint64, e *trivetpb.Entry) {
			for _, command := range e.Commands {
				if p := command.GetOp().GetPut(); string(p.GetKey()) == "corrupt" {
					if _, victim := victims.Load(id); victim {
						p.Value = []byte("flipped bits of " + id)
					}
				}
			}
		}
	}, func(s *sim) {
		s.leader()
		s.converge()
		f(s, func(ids ...string) {
			for _, id := range ids {
				victims.Store(id, true)
			}
			leader := s.leader()
			require.Nil(t, simPut(leader, "corrupt", "v", time.Second))
			index := leader.store.Index()
			began := time.Now()
			for _, n := range s.up() {
				for n.store.Index() < index {
					require.Less(t, time.Since(began), 5*time.Second, "%s does not apply it", n.ID())
					time.Sleep(time.Millisecond) // virtual
				}
			}
			victims.Clear() // a replay of the log applies them correctly
		})
	})
}

// out waits until a member has taken itself out of service, and checks the reason.
func (s *sim) out(n *Node) {
	s.t.Helper()
	select {
	case <-n.Failed():
	case <-time.After(10 * time.Second): // virtual
		s.t.Fatalf("%s goes on", n.ID())
	}
	require.ErrorContains(s.t, n.Err(), "this member's state has diverged: at log entry")
	require.Contains(s.t, n.Status().Failed, "its hash is")
	require.NotEmpty(s.t, n.Ready(0))
	st := n.Stats()
	require.True(s.t, st.Diverged)
	require.NotZero(s.t, st.HashMismatches)
	for _, c := range []Consistency{Linearizable, Bounded, Session, Stale} {
		ctx, cancel := within(time.Second)
		_, err := n.AwaitRead(ctx, ReadOptions{Consistency: c, MaxStaleness: time.Hour})
		cancel()
		var p *trivetpb.Problem
		require.ErrorAs(s.t, err, &p, "a read of what may be wrong, %v", c)
		require.Equal(s.t, trivetpb.Code_DRAINING, p.Code)
	}
}

// goOn checks that the members still serve writes and reads, and that none of them fails.
func (s *sim) goOn(nodes ...*Node) {
	s.t.Helper()
	for range 20 {
		for _, n := range nodes {
			require.Nil(s.t, simPut(n, "k", "v", 5*time.Second))
			_, err := simGet(n, "k", 5*time.Second)
			require.NoError(s.t, err)
		}
		time.Sleep(time.Second) // virtual
	}
	for _, n := range nodes {
		require.NoError(s.t, n.Err())
		require.False(s.t, n.Stats().Diverged)
	}
}

func others(all []*Node, not ...*Node) []*Node {
	var rest []*Node
	for _, n := range all {
		keep := true
		for _, m := range not {
			keep = keep && n != m
		}
		if keep {
			rest = append(rest, n)
		}
	}
	return rest
}

func TestSimAFollowerWhoseStateDiffersStops(t *testing.T) {
	corrupting(t, 3, func(s *sim, corrupt func(...string)) {
		bad := s.followers()[0]
		corrupt(bad.ID())
		start := time.Now()
		s.out(bad)
		require.Less(t, time.Since(start), 3*time.Second)
		s.goOn(others(s.up(), bad)...)
		// After a restart, it rebuilds a correct state from the log.
		s.crash(bad.ID())
		s.goOn(others(s.up(), s.start(bad.ID()))...)
		s.goOn(s.up()...)
	})
}

// No read is served between detecting the divergence and failing.
func TestSimDivergedMemberServesNoReads(t *testing.T) {
	runSim(t, 1, nil, func(s *sim) {
		n := s.leader()
		n.counters.diverged.Store(true) // the first half of Diverge
		ctx, cancel := within(time.Second)
		defer cancel()
		for _, c := range []Consistency{Linearizable, Bounded, Session, Stale} {
			_, err := n.AwaitRead(ctx, ReadOptions{Consistency: c, MaxStaleness: time.Hour})
			require.Error(t, err)
			require.Equal(t, trivetpb.Code_DRAINING, problemOf(t, err).Code)
		}
	})
}

func TestSimALeaderWhoseStateDiffersStops(t *testing.T) {
	corrupting(t, 3, func(s *sim, corrupt func(...string)) {
		bad := s.leader()
		corrupt(bad.ID())
		s.out(bad)
		rest := others(s.up(), bad)
		s.goOn(rest...)
		require.NotEqual(t, bad, s.another(bad))
		for _, n := range rest {
			item, _, _ := n.store.Get([]byte("corrupt"))
			require.Equal(t, "v", string(item.Value))
		}
	})
}

// While the third member is down, the other two cannot tell who is wrong, and wait for it. It decides when it
// returns.
func TestSimReturningVoterBreaksATieBetweenStateHashes(t *testing.T) {
	corrupting(t, 3, func(s *sim, corrupt func(...string)) {
		bad := s.leader()
		away := s.followers()[0]
		good := others(s.up(), bad, away)[0]
		s.crash(away.ID())
		corrupt(bad.ID())
		time.Sleep(2500 * time.Millisecond) // virtual
		require.NoError(t, bad.Err())
		require.NoError(t, good.Err())
		back := s.start(away.ID())
		s.out(bad)
		s.goOn(good, back)
	})
}

// Without a quorum for either hash, the member that differs from the leader stops. Here that leaves no quorum,
// so no read is confirmed.
func TestSimLeadersStateHashWinsIfNoHashHasAQuorum(t *testing.T) {
	for _, members := range []int{2, 3} {
		corrupting(t, members, func(s *sim, corrupt func(...string)) {
			leader := s.leader()
			bad := s.followers()[0]
			if members == 3 {
				s.crash(others(s.up(), leader, bad)[0].ID())
			}
			corrupt(bad.ID())
			s.out(bad)
			require.NoError(t, leader.Err())
			time.Sleep(5 * time.Second) // virtual
			_, err := simGet(leader, "k", time.Second)
			require.Error(t, err)
		})
	}
}

// A voter's hash still counts after the voter has forgotten that index, which happens quickly under load.
func TestSimReportedStateHashStillCountsAfterItsVoterEvictsIt(t *testing.T) {
	corrupting(t, 3, func(s *sim, corrupt func(...string)) {
		leader := s.leader()
		bad := s.followers()[0]
		s.crash(others(s.up(), leader, bad)[0].ID())
		corrupt(bad.ID())
		for bad.Stats().HashMismatches == 0 {
			time.Sleep(10 * time.Millisecond) // virtual
		}
		time.Sleep(statecheck.Interval / 2) // virtual: it has asked once
		for i := range uint64(statecheck.RingSlots) {
			leader.states.Record(1<<40+i, 0)
		}
		s.out(bad)
		require.NoError(t, leader.Err())
	})
}

// Five members, two of them wrong in different ways, one of these the leader.
func TestSimTwoDivergedMembersOfFiveBothStop(t *testing.T) {
	corrupting(t, 5, func(s *sim, corrupt func(...string)) {
		a, b := s.leader(), s.followers()[0]
		rest := others(s.up(), a, b)
		corrupt(a.ID(), b.ID())
		s.out(a)
		s.out(b)
		s.goOn(rest...)
	})
}

// A replica also compares its state, but its hash does not count.
func TestSimAReplicaWhoseStateDiffersStops(t *testing.T) {
	corrupting(t, 4, func(s *sim, corrupt func(...string)) {
		bad := s.followers()[0]
		require.NoError(t, s.leader().raft.DemoteVoter(raftID(bad), 0, time.Second).Error())
		corrupt(bad.ID())
		s.out(bad)
		s.goOn(others(s.up(), bad)...)
	})
}

// Restarts, snapshots and leader changes cause no false alarm, and the leader knows each follower's progress.
func TestSimStateHashCheckHasNoFalsePositives(t *testing.T) {
	longtest.Skip(t)
	runSim(t, 3, func(c *Config) { c.SnapshotBytes = 4 << 10 }, func(s *sim) {
		s.leader()
		for round := range 6 {
			down := s.followers()[round%2]
			s.crash(down.ID())
			for i := range 200 { // enough for a snapshot, and to leave none of the log
				require.Nil(t, simPut(s.leader(), "k", string(make([]byte, i)), 5*time.Second))
			}
			s.start(down.ID())
			time.Sleep(3 * time.Second) // virtual
			if round%2 == 1 {
				old := s.leader()
				s.crash(old.ID())
				s.another(old)
				s.start(old.ID())
				time.Sleep(3 * time.Second) // virtual
			}
			for _, n := range s.up() {
				require.NoError(t, n.Err())
				require.NotZero(t, n.Stats().HashComparisons)
				require.Zero(t, n.Stats().HashMismatches)
			}
		}
		peers := s.leader().Stats().Peers
		require.Len(t, peers, 2)
		for _, p := range peers {
			require.Zero(t, p.Lag)
			require.Less(t, p.LastContact, 2*statecheck.Interval)
		}
		require.Empty(t, s.followers()[0].Stats().Peers)
	})
}

func raftID(n *Node) raft.ServerID { return raft.ServerID(n.ID()) }
