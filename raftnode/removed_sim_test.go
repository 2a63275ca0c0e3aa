package raftnode

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/memnet"
	"trivet/raftnode/internal/raftconf"
	"trivet/store"
)

// Removed members, and members that must be removed because they lost their data directory, in virtual time.

// Any leader can tell a removed member from an ID that never existed, for as long as results are cached.
func TestSimRemovalDistinguishesUnknownFromRemovedIDs(t *testing.T) {
	longtest.Skip(t)
	runSim(t, 4, nil, func(s *sim) {
		const gone = "n4"
		remove := func(id string) MemberChange {
			t.Helper()
			ctx, cancel := within(10 * time.Second)
			defer cancel()
			via := s.up()[0]
			require.NotEqual(t, gone, via.ID())
			c, err := via.RemoveMember(ctx, id)
			require.NoError(t, err)
			return c
		}
		require.True(t, remove("n9").UnknownMember)
		require.True(t, remove("n9").UnknownMember, "to ask leaves nothing")
		c := remove(gone)
		require.True(t, c.Changed)
		require.False(t, c.UnknownMember)
		s.crash(gone)
		again := func(unknown bool) {
			t.Helper()
			c := remove(gone)
			require.False(t, c.Changed)
			require.Equal(t, unknown, c.UnknownMember)
			require.True(t, remove("N4").UnknownMember)
			require.True(t, remove("n").UnknownMember, "the beginning of an id is another one")
		}
		again(false)
		old := s.leader().ID()
		s.crash(old)
		s.leader()
		again(false)
		s.start(old)
		s.converge()

		// The member is added again, and removed again halfway through the first record's lifetime.
		half := store.IdempotencyMS / 2 * time.Millisecond
		s.allow(4 * half)
		time.Sleep(half) // virtual
		ctx, cancel := within(10 * time.Second)
		defer cancel()
		_, err := s.leader().AddMember(ctx, NewMember{ID: gone, Peer: memnet.Addr(gone), Replica: true})
		require.NoError(t, err)
		require.True(t, remove(gone).Changed)
		time.Sleep(half + time.Minute) // virtual
		again(false)
		time.Sleep(half) // virtual
		again(true)
	})
}

// A removed member stops, whether it is running at that moment or started later. It causes no new
// term.
func TestSimRemovedMemberStopsAndCausesNoElection(t *testing.T) {
	for _, down := range []bool{false, true} {
		t.Run(fmt.Sprint("down=", down), func(t *testing.T) {
			runSim(t, 4, nil, func(s *sim) {
				leader := s.leader()
				gone := s.followers()[0]
				id := gone.ID()
				term := leader.raft.CurrentTerm()
				if down {
					s.crash(id)
				}
				ctx, cancel := within(5 * time.Second)
				defer cancel()
				_, err := leader.RemoveMember(ctx, id)
				require.NoError(t, err)
				if down {
					gone = s.start(id)
				}
				err = s.awaitFailure(gone)
				require.ErrorIs(t, err, ErrRemoved)
				require.ErrorContains(t, err, "member "+id+" was removed from the cluster at log entry")
				time.Sleep(5 * time.Second) // virtual
				require.Equal(t, term, leader.raft.CurrentTerm())
				require.Equal(t, leader, s.leader())
				// It stops in the same way when it is restarted on the same disk.
				s.crash(id)
				require.ErrorIs(t, s.awaitFailure(s.start(id)), ErrRemoved)
				require.Equal(t, term, leader.raft.CurrentTerm())
				s.crash(id)
				s.converge()
			})
		})
	}
}

// No member keeps a connection to a removed member, or tries to open one.
func TestSimMembersKeepNoConnectionToARemovedMember(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader := s.leader()
		id := s.followers()[0].ID()
		s.isolate(id) // so that it does not stop by itself
		ctx, cancel := within(5 * time.Second)
		defer cancel()
		_, err := leader.RemoveMember(ctx, id)
		require.NoError(t, err)
		require.Nil(t, simPut(leader, "k", "v", time.Second))
		time.Sleep(10 * time.Second) // virtual
		for _, n := range s.up() {
			if n.ID() == id {
				continue
			}
			for _, with := range n.port.Connections() {
				require.NotEqual(t, id, with.ID)
			}
		}
		s.heal()
		require.ErrorIs(t, s.awaitFailure(s.node(id)), ErrRemoved)
		s.crash(id)
	})
}

// The leader can be removed like any other member, by a request to itself or to another member.
// Writes continue.
func TestSimLeaderCanBeRemoved(t *testing.T) {
	runSim(t, 5, nil, func(s *sim) {
		for round := range 2 {
			old := s.leader()
			via := old
			if round == 1 {
				via = s.followers()[0]
			}
			ctx, cancel := within(10 * time.Second)
			_, err := via.RemoveMember(ctx, old.ID())
			cancel()
			require.NoError(t, err)
			require.ErrorIs(t, s.awaitFailure(old), ErrRemoved)
			s.crash(old.ID())
			require.Nil(t, simPut(s.leader(), "k", "v", time.Second))
			s.converge()
		}
	})
}

// A removal reports Changed even if only its retry gets a response.
func TestSimRemovalReportsChangedWhateverMessageIsLost(t *testing.T) {
	for _, self := range []bool{false, true} {
		for at, more := int64(1), true; more; at++ {
			runSim(t, 3, nil, func(s *sim) {
				s.leader()
				s.converge()
				via, gone := s.followers()[0], s.followers()[1]
				if self {
					gone = via
				}
				var writes atomic.Int64
				s.net.Mu.Lock()
				s.net.OnWrite = func(*memnet.Conn) memnet.WriteFate {
					if writes.Add(1) == at {
						return memnet.Lost
					}
					return memnet.Delivered
				}
				s.net.Mu.Unlock()
				ctx, cancel := within(20 * time.Second)
				defer cancel()
				c, err := via.RemoveMember(ctx, gone.ID())
				more = writes.Load() >= at
				if p, _ := err.(*trivetpb.Problem); p.GetCode() == trivetpb.Code_MEMBER_CONFLICT && !p.Unknown {
					return // the leader has not heard from enough healthy voters
				}
				require.NoError(t, err, "message %d", at)
				require.True(t, c.Changed, "message %d", at)
			})
		}
	}
}

// A member that lost its disk is refused by the others, because it could vote twice or help to
// elect a leader with an older log. After it was removed and added again, it is a member like any
// other. Its old disk stays refused.
func TestSimWipedMemberIsRefusedUntilReplaced(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader := s.leader()
		s.converge()
		id := s.followers()[0].ID()
		old := s.members[id].disk
		s.wipe(id)
		n := s.start(id) // as an initial member, like the first time
		require.ErrorContains(t, s.awaitFailure(n), "returned with a different data directory: remove it and add it again")
		s.crash(id)
		ctx, cancel := within(10 * time.Second)
		defer cancel()
		err := s.letIn(ctx, id, leader, false)
		require.Equal(t, trivetpb.Code_MEMBER_CONFLICT, problemOf(t, err).Code)
		require.ErrorContains(t, err, "returned with a different data directory")

		_, err = leader.RemoveMember(ctx, id)
		require.NoError(t, err)
		wiped := newSimDisk()
		s.members[id].disk = old
		require.Error(t, s.awaitFailure(s.start(id)))
		s.crash(id)
		s.members[id].disk = wiped
		s.join(id, leader, false)
		s.awaitRole(id, "voter")
		s.converge()
		s.crash(id)
		s.members[id].disk = old
		require.Error(t, s.awaitFailure(s.start(id)))
		s.crash(id)
		s.members[id].disk = wiped
		s.start(id)
		s.converge()
	})
}

// A wiped member acknowledges nothing. So if another member is down too, there is no majority, and
// no leader that lacks the write.
func TestSimWipedMemberCountsTowardNoQuorum(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader := s.leader()
		s.converge()
		a, b := s.followers()[0].ID(), s.followers()[1].ID()
		s.isolate(a)
		require.Nil(t, simPut(leader, "k", "v", time.Second)) // on the leader and b
		s.crash(leader.ID())
		s.wipe(b)
		s.heal()
		s.start(b)
		time.Sleep(10 * time.Second) // virtual
		for _, n := range s.up() {
			require.Nil(t, n.proposer.Leading(), "%s leads without the write", n.ID())
		}
		s.crash(b)
		s.start(leader.ID())
		v, err := simGet(s.node(a), "k", 5*time.Second)
		require.NoError(t, err)
		require.Equal(t, "v", v)
	})
}

// A new incarnation must not count as the one that it replaced, even for a member that was down and knows only
// the old configuration. Otherwise those two would be a quorum there, although one has forgotten what it
// acknowledged.
func TestSimNewIncarnationCannotVoteInAnOlderConfiguration(t *testing.T) {
	runSimWith(t, 3, 1, nil, func(s *sim) {
		away := s.leader()
		require.Nil(t, simPut(away, "k", "v", time.Second))
		s.converge()
		term := away.proposer.Leading().Term
		s.isolate(away.ID())
		leader := s.leaderAfter(term)
		wiped := without(without(s.first, away.ID()), leader.ID())[0]
		ctx, cancel := within(30 * time.Second)
		defer cancel()
		s.join("n4", leader, true)
		_, err := leader.PromoteMember(ctx, "n4")
		require.NoError(t, err)
		_, err = leader.RemoveMember(ctx, wiped)
		require.NoError(t, err)
		s.wipe(wiped)
		require.NoError(t, s.letIn(ctx, wiped, leader, true))
		// The replacement meets the returning member before it has any log entry.
		s.isolate(away.ID(), wiped)
		s.start(wiped)
		time.Sleep(10 * time.Second) // virtual
		require.Nil(t, away.proposer.Leading(), "%s is elected by a folder that is no voter", away.ID())
		require.NotNil(t, simPut(away, "k", "w", time.Second))
		_, err = away.peers.Call(ctx, wiped, &trivetpb.PeerRequest{Request: &trivetpb.PeerRequest_Member{Member: &trivetpb.MemberRequest{}}})
		require.ErrorIs(t, err, errIncarnationMismatch)
		for _, incarnation := range []string{s.members[wiped].disk.incarnation, raftconf.IncarnationsOf(away.configuration())[wiped]} {
			require.NotContains(t, err.Error(), incarnation, "what users are shown has no folder")
		}
		s.heal()
		s.converge()
		v, err := simGet(away, "k", 5*time.Second)
		require.NoError(t, err)
		require.Equal(t, "v", v)
	})
}

// The leader refuses another incarnation of a voter even if it has never met that voter, which may have voted
// and acknowledged entries.
func TestSimWipedVoterIsRefusedByALeaderThatNeverMetIt(t *testing.T) {
	runSimWith(t, 3, 1, nil, func(s *sim) {
		leader := s.leader()
		away := s.followers()[0].ID()
		s.crash(away)
		s.join("n4", leader, false)
		s.awaitRole("n4", "voter")
		s.wipe("n4")
		s.makeLead(s.start(away))
		s.converge()
		ctx, cancel := within(10 * time.Second)
		defer cancel()
		for _, replica := range []bool{false, true} {
			_, err := s.leader().AddMember(ctx, NewMember{
				ID: "n4", Peer: s.members["n4"].at, Replica: replica, Incarnation: s.members["n4"].disk.incarnation,
			})
			require.Error(t, err)
			require.Equal(t, trivetpb.Code_MEMBER_CONFLICT, problemOf(t, err).Code)
			require.ErrorContains(t, err, "returned with a different data directory")
		}
	})
}
