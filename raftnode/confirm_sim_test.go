package raftnode

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/readindex"
	"trivet/store"
)

// A leader confirms its term either with the requesting follower's ack, or with a round.

// farTiming sets timeouts so long that no member campaigns or steps down by itself during a scenario.
func farTiming(c *Config) {
	c.Timing = Timing{Heartbeat: 10 * time.Second, Election: 10 * time.Second, Lease: 10 * time.Second, RPC: 10 * time.Second}
}

// toldBy returns how many read indexes a leader has served without a round, and with one.
func toldBy(n *Node) (ack, round uint64) {
	s := n.Stats()
	return s.ConfirmedByAsker, s.Confirmations
}

// Once a follower is connected to the other voters, its read takes one round trip, and the leader runs no round.
func TestSimFollowerReadNeedsNoConfirmationRound(t *testing.T) {
	const oneWay = 5 * time.Millisecond
	for _, members := range []int{2, 3, 4, 5, 7} {
		runSim(t, members, nil, func(s *sim) {
			leader := s.leader()
			s.converge()
			s.delayLinks(func(_, _ string) time.Duration { return oneWay })
			for _, f := range s.followers() {
				for range 10 { // it connects, and learns how long a round takes
					s.read(f)
				}
				time.Sleep(10 * oneWay) // virtual
				ack, round := toldBy(leader)
				for range 3 {
					require.Less(t, s.read(f), 3*oneWay, "%d members", members)
				}
				w, r := toldBy(leader)
				require.Equal(t, ack+3, w, "%d members", members)
				require.Equal(t, round, r, "%d members", members)
			}
		})
	}
}

// A follower that reaches only the leader waits for its voters once, and then asks for a round at once.
func TestSimFollowerThatReachesOnlyTheLeaderServesReads(t *testing.T) {
	runSim(t, 5, nil, func(s *sim) {
		leader, f := s.leader(), s.followers()[0]
		s.converge()
		for range 3 {
			s.read(f)
		}
		s.net.Set(s.ids, func(from, to string) bool {
			return (from == f.ID() || to == f.ID()) && from != leader.ID() && to != leader.ID()
		})
		require.Less(t, s.read(f), 2*readindex.MinPollWait)
		for range 100 {
			require.Less(t, s.read(f), readindex.MinPollWait)
			time.Sleep(100 * time.Millisecond) // virtual
		}
		s.heal()
		for range 50 {
			s.read(f)
			time.Sleep(100 * time.Millisecond) // virtual
		}
		_, before := toldBy(leader)
		s.read(f)
		_, after := toldBy(leader)
		require.Equal(t, before, after, "it gathers acks again")
	})
}

// Members of release 0.11 do not know that a follower can gather acks.
func TestSimFollowerGathersNoAcksBelowItsFeatureLevel(t *testing.T) {
	hold := func(c *Config) { c.firstLevel, c.HoldLevel = store.LevelGather-1, store.LevelGather-1 }
	runSim(t, 5, hold, func(s *sim) {
		leader := s.leader()
		s.converge()
		before, _ := toldBy(leader)
		for range 5 {
			s.read(s.followers()[0])
		}
		after, _ := toldBy(leader)
		require.Equal(t, before, after)
	})
}

// An ack counts only with the member ID, term and incarnation that the leader expects.
func TestSimReadIndexRequestCountsAsAckOnlyIfVoterTermAndIncarnationMatch(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader, f, g := s.leader(), s.followers()[0], s.followers()[1]
		s.converge()
		require.NoError(t, leader.raft.DemoteVoter(raft.ServerID(g.ID()), 0, time.Second).Error())
		require.NoError(t, leader.raft.AddVoter("n9", "n9:1#abc", 0, 0).Error()) // votes, and never runs
		term := leader.leads()
		is := func(n *Node) peer.Caller { return peer.Caller{ID: n.ID(), Incarnation: n.storage.Incarnation} }
		counts := func(who peer.Caller, term uint64) bool {
			return leader.reads.ReadIndexAtOnce(who, &trivetpb.ReadIndexRequest{Term: term}) != nil
		}
		require.NotZero(t, term)
		require.True(t, counts(is(f), term))
		require.False(t, counts(is(f), 0), "of a version that says none")
		require.False(t, counts(is(f), term-1))
		require.False(t, counts(is(f), term+1))
		require.False(t, counts(is(g), term), "it does not vote")
		require.False(t, counts(peer.Caller{ID: f.ID(), Incarnation: "f00d"}, term), "another folder is another voter")
		require.False(t, counts(peer.Caller{ID: f.ID(), Incarnation: ""}, term), "nor does nobody know whose it is")
		require.False(t, counts(peer.Caller{ID: "n8", Incarnation: is(f).Incarnation}, term), "no member")
		require.False(t, f.reads.ReadIndexAtOnce(is(leader), &trivetpb.ReadIndexRequest{Term: term}) != nil, "it does not lead")

		q := leader.proposer
		lead := q.Leading()
		q.Serve(nil) // as between the election and the term-start entry
		require.False(t, counts(is(f), term), "the term's marker is not applied")
		q.Serve(lead)
		require.True(t, counts(is(f), term))
		require.NoError(t, leader.raft.RemoveServer("n9", 0, time.Second).Error())
	})
}

// A new leader is elected without the old one and its follower noticing. Those are two of three members, but
// the follower is not a voter.
func TestSimAckOfANonvoterConfirmsNoRead(t *testing.T) {
	runSim(t, 4, farTiming, func(s *sim) {
		old, f := s.leader(), s.followers()[0]
		require.NoError(t, old.raft.DemoteVoter(raft.ServerID(f.ID()), 0, time.Second).Error())
		s.electBehind(old, f)
	})
}

// As in the previous test, but the old leader and its follower are two of five voters.
func TestSimOneFollowersAckCannotConfirmAReadWithFiveVoters(t *testing.T) {
	runSim(t, 5, farTiming, func(s *sim) { s.electBehind(s.leader(), s.followers()[0]) })
}

// electBehind isolates a leader and a follower, lets the others elect a leader and write, and then reads
// through the follower.
func (s *sim) electBehind(old, f *Node) {
	t := s.t
	require.Nil(t, simPut(old, "k", "old", time.Second))
	s.converge()
	s.isolate(old.ID(), f.ID())
	var next *Node
	for _, n := range s.followers() {
		if n != f {
			next = n
		}
	}
	require.True(t, next.failover.CampaignNow(old.ID()))
	time.Sleep(50 * time.Millisecond) // virtual
	require.Nil(t, simPut(next, "k", "new", time.Second))
	require.Equal(t, raft.Leader, old.raft.State(), "the scenario: it does not know yet")
	require.Equal(t, old.ID(), f.leaderID(), "the scenario")
	v, err := simGet(f, "k", time.Second)
	if err == nil && v != "new" {
		t.Errorf("a read of %q was confirmed by two members, with %q acknowledged by the others", v, "new")
	}
	require.Error(t, err)
	s.heal()
	v, err = simGet(f, "k", 30*time.Second)
	require.NoError(t, err)
	require.Equal(t, "new", v)
}

// A follower votes for another leader while its read request is delayed. Its ack is valid for that request, but
// not for a read of the deposed leader's that began after the vote.
func TestSimFollowersAckConfirmsOnlyReadsThatPrecedeIt(t *testing.T) {
	runSim(t, 3, farTiming, func(s *sim) {
		old, next, f := s.leader(), s.followers()[0], s.followers()[1]
		require.Nil(t, simPut(old, "k", "old", time.Second))
		s.converge()
		ack, _ := toldBy(old)
		s.slowTo(old, 2*time.Second)
		asked := time.Now()
		done := make(chan struct{})
		go func() {
			defer close(done)
			simGet(f, "k", 5*time.Second)
		}()
		time.Sleep(50 * time.Millisecond) // virtual
		s.net.Set(s.ids, func(from, _ string) bool { return from == old.ID() })
		require.True(t, next.failover.CampaignNow(old.ID()))
		time.Sleep(50 * time.Millisecond) // virtual
		require.Nil(t, simPut(next, "k", "new", time.Second))
		time.Sleep(2020*time.Millisecond - time.Since(asked)) // virtual
		got, _ := toldBy(old)
		require.Equal(t, ack+1, got, "the scenario: the question has arrived, and was answered")
		require.Equal(t, raft.Leader, old.raft.State(), "the scenario: it does not know yet")
		v, err := simGet(old, "k", 5*time.Second)
		if err == nil && v != "new" {
			t.Errorf("a read of %q was confirmed by the ack that came with another", v)
		}
		<-done
		s.slowTo(old, 0)
		s.heal()
		v, err = simGet(old, "k", 30*time.Second)
		require.NoError(t, err)
		require.Equal(t, "new", v)
		s.converge()
	})
}

// The same, but the later read is the follower's. It must wait for a new round, and not share the one in
// flight.
func TestSimReadNeverJoinsAConfirmationRoundInFlight(t *testing.T) {
	runSim(t, 3, farTiming, func(s *sim) {
		old, next, f := s.leader(), s.followers()[0], s.followers()[1]
		require.Nil(t, simPut(old, "k", "old", time.Second))
		s.converge()
		ack, _ := toldBy(old)
		s.slowTo(old, 2*time.Second)
		done := make(chan struct{})
		go func() {
			defer close(done)
			simGet(f, "k", 5*time.Second)
		}()
		time.Sleep(50 * time.Millisecond) // virtual
		require.True(t, next.failover.CampaignNow(old.ID()))
		time.Sleep(50 * time.Millisecond) // virtual
		require.Nil(t, simPut(next, "k", "new", time.Second))
		// The follower has the entry, but does not learn that it is committed.
		s.net.Set(s.ids, func(from, to string) bool { return from == next.ID() && to == f.ID() })
		v, err := simGet(f, "k", 4*time.Second)
		if err == nil && v != "new" {
			t.Errorf("a read of %q was confirmed by a round that began before it", v)
		}
		<-done
		got, _ := toldBy(old)
		require.Equal(t, ack+1, got, "the scenario: the first round was answered")
		s.slowTo(old, 0)
		s.heal()
		v, err = simGet(f, "k", 30*time.Second)
		require.NoError(t, err)
		require.Equal(t, "new", v)
		s.converge()
	})
}

// slowTo delays everything that is sent to a member.
func (s *sim) slowTo(n *Node, d time.Duration) {
	s.net.Mu.Lock()
	defer s.net.Mu.Unlock()
	s.net.Delay = func(_, to string) time.Duration {
		if to == n.ID() {
			return d
		}
		return 0
	}
}
