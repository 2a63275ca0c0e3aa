package raftnode

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/memnet"
	"trivet/raftnode/internal/raftconf"
)

// Members that join, move and change roles, in virtual time.

// A new voter catches up and then counts for majorities. A replica serves requests but never
// counts. All members have the same data.
func TestSimJoinedVotersCountTowardTheQuorumAndReplicasDoNot(t *testing.T) {
	runSimWith(t, 3, 2, nil, func(s *sim) {
		leader := s.leader()
		for i := range 100 {
			require.Nil(t, simPut(leader, "k"+strconv.Itoa(i), "v", time.Second))
		}
		s.join("n4", s.followers()[0], false)
		s.awaitRole("n4", "voter")
		s.join("n5", s.node("n4"), true)
		s.awaitRole("n5", "replica")
		require.Equal(t, "replica", s.node("n5").Status().Role)
		for i, n := range s.up() {
			require.Nil(t, simPut(n, "k", strconv.Itoa(i), time.Second))
			for _, r := range s.up() {
				v, err := simGet(r, "k", time.Second)
				require.NoError(t, err)
				require.Equal(t, strconv.Itoa(i), v)
			}
		}
		s.converge()
		// The replica stays a replica after a restart.
		s.crash("n5")
		s.start("n5")
		time.Sleep(10 * reconcilePause) // virtual
		s.awaitRole("n5", "replica")
		s.converge()

		// The replica does not count for a majority: two of the four voters cannot write or read,
		// even with n5.
		s.isolate("n1", "n2")
		time.Sleep(2 * time.Second) // virtual
		for _, n := range s.up() {
			require.NotNil(t, simPut(n, "k", "x", time.Second))
			_, err := simGet(n, "k", time.Second)
			require.Error(t, err)
		}
		s.heal()
		s.converge()
	})
}

// An addition reports Changed even if another leader completes it. Repeating it reports no change.
func TestSimAddMemberReportsChangedEvenIfTheLeaderIsReplaced(t *testing.T) {
	longtest.Skip(t)
	for name, replace := range map[string]func(*sim, *Node){
		"it crashes":    func(s *sim, leader *Node) { s.crash(leader.ID()) },
		"it hands over": func(_ *sim, leader *Node) { _ = leader.transferLeadership(context.Background(), "") },
	} {
		t.Run(name, func(t *testing.T) {
			runSimWith(t, 5, 1, nil, func(s *sim) {
				s.converge()
				via := s.followers()[0]
				for _, first := range []bool{true, false} {
					if s.leader() == via {
						s.makeLead(s.followers()[0])
					}
					leader := s.leader()
					time.AfterFunc(time.Second, func() { replace(s, leader) }) // while it waits for the member to catch up
					ctx, cancel := within(8 * time.Second)
					c, err := via.AddMember(ctx, NewMember{ID: "n6", Peer: "n6:1"})
					cancel()
					require.NoError(t, err)
					require.NotSame(t, leader, s.leader())
					require.True(t, c.CatchingUp)
					require.Equal(t, first, c.Changed)
				}
			})
		})
	}
}

// A change can be requested again. It succeeds, and says that nothing was left to change.
func TestSimMembershipChangesCanBeRepeated(t *testing.T) {
	runSimWith(t, 3, 1, nil, func(s *sim) {
		s.leader()
		ctx, cancel := within(50 * time.Second)
		defer cancel()
		for _, n := range s.up() { // the leader and others
			for round := range 2 {
				c, err := n.AddMember(ctx, NewMember{ID: "n4", Peer: "n4:1", Replica: true})
				require.NoError(t, err)
				require.Equal(t, round == 0, c.Changed)
				require.Len(t, c.Members, 4)
			}
			for round := range 2 {
				c, err := n.RemoveMember(ctx, "n4")
				require.NoError(t, err)
				require.Equal(t, round == 0, c.Changed)
			}
			_, err := n.PromoteMember(ctx, "n2")
			require.NoError(t, err)
			for range 2 {
				_, err := n.DemoteMember(ctx, "n2")
				require.NoError(t, err)
			}
			for range 2 {
				_, err := n.PromoteMember(ctx, "n2")
				require.NoError(t, err)
			}
			s.awaitRole("n2", "voter")
		}
		s.converge()
	})
}

// A change that is not allowed is refused, and changes nothing.
func TestSimInvalidMembershipChangesAreRefused(t *testing.T) {
	runSimWith(t, 3, 1, nil, func(s *sim) {
		s.leader()
		s.converge()
		before, index, _ := s.leader().confs.Now()
		type call func(ctx context.Context, n *Node) error
		add := func(id, peer string) call {
			return func(ctx context.Context, n *Node) error {
				_, err := n.AddMember(ctx, NewMember{ID: id, Peer: peer})
				return err
			}
		}
		conflict, bad, missing := trivetpb.Code_MEMBER_CONFLICT, trivetpb.Code_BAD_REQUEST, trivetpb.Code_NOT_FOUND
		for _, c := range []struct {
			name   string
			call   call
			code   trivetpb.Code
			detail string
		}{
			{"an id with another address", add("n2", "n9:1"), conflict, "member n2 is at n2:1"},
			{"another's address", add("n4", "n2:1"), conflict, "the address n2:1 is used by member n2"},
			{"an id of a wrong form", add("n 4", "n4:1"), bad, `"n 4" is not a valid member ID`},
			{"no id", add("", "n4:1"), bad, `"" is not a valid member ID`},
			{"an address without a port", add("n4", "n4"), bad, `"n4" is not HOST:PORT`},
			{"port 0", add("n4", "n4:0"), bad, `"n4:0" is not HOST:PORT`},
			{"a port beyond all ports", add("n4", "n4:65536"), bad, `"n4:65536" is not HOST:PORT`},
			{"a port that is no number", add("n4", "n4:raft"), bad, `"n4:raft" is not HOST:PORT`},
			{"no address", add("n4", ""), bad, `"" is not HOST:PORT`},
			{"a voter as a replica", func(ctx context.Context, n *Node) error {
				_, err := n.AddMember(ctx, NewMember{ID: "n2", Peer: "n2:1", Replica: true})
				return err
			}, conflict, "member n2 is a voter"},
			{"a voter with another data folder", func(ctx context.Context, n *Node) error {
				_, err := n.AddMember(ctx, NewMember{ID: s.followers()[0].ID(), Peer: memnet.Addr(s.followers()[0].ID()), Incarnation: "other"})
				return err
			}, conflict, "returned with a different data directory: remove it and add it again"},
			{"promote nobody", func(ctx context.Context, n *Node) error { _, err := n.PromoteMember(ctx, "n4"); return err }, missing, "member n4 does not exist"},
			{"demote nobody", func(ctx context.Context, n *Node) error { _, err := n.DemoteMember(ctx, "n4"); return err }, missing, "member n4 does not exist"},
			{"transfer to nobody", func(ctx context.Context, n *Node) error { _, err := n.Transfer(ctx, "n4"); return err }, conflict, "no voter to transfer leadership to"},
		} {
			for _, n := range s.up() {
				ctx, cancel := within(2 * time.Second)
				p := problemOf(t, c.call(ctx, n))
				cancel()
				require.Equal(t, c.code, p.Code, "%s: %v", c.name, p)
				require.Contains(t, p.Detail, c.detail, c.name)
				require.False(t, p.Unknown, c.name)
			}
		}
		after, last, _ := s.leader().confs.Now()
		require.Equal(t, before, after)
		require.Equal(t, index, last)
	})
}

// A change is refused if fewer than a majority of the remaining voters would be healthy. Removing
// the unhealthy voter is allowed, because that repairs the cluster.
func TestSimMembershipChangeThatWouldLoseTheQuorumIsRefused(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader := s.leader()
		dead := s.followers()[0].ID()
		well := s.followers()[1].ID()
		s.crash(dead)
		for _, change := range []func(context.Context, string) (MemberChange, error){leader.RemoveMember, leader.DemoteMember} {
			for _, id := range []string{well, leader.ID()} {
				ctx, cancel := within(3 * time.Second)
				_, err := change(ctx, id)
				cancel()
				p := problemOf(t, err)
				require.Equal(t, trivetpb.Code_MEMBER_CONFLICT, p.Code, "%v", p)
				require.Contains(t, p.Detail, "would leave 2 voters, only 1 healthy")
				require.False(t, p.Unknown)
			}
		}
		require.Nil(t, simPut(s.leader(), "k", "v", time.Second))
		ctx, cancel := within(3 * time.Second)
		defer cancel()
		_, err := leader.RemoveMember(ctx, dead)
		require.NoError(t, err)
		_, err = leader.RemoveMember(ctx, well)
		require.NoError(t, err)
		_, err = leader.RemoveMember(ctx, leader.ID())
		require.Contains(t, problemOf(t, err).Detail, "is the only voter")
		require.Nil(t, simPut(leader, "k", "alone", time.Second))
	})
}

// A replica is not promoted before it has caught up, because it would count for majorities without
// being able to acknowledge new entries.
func TestSimNoPromotionBeforeCatchingUp(t *testing.T) {
	runSimWith(t, 3, 1, nil, func(s *sim) {
		leader := s.leader()
		ctx, cancel := within(5 * time.Second)
		defer cancel()
		c, err := leader.AddMember(ctx, NewMember{ID: "n4", Peer: "n4:1"}) // n4 is not running
		require.NoError(t, err)
		require.True(t, c.Changed)
		require.True(t, c.CatchingUp)
		ctx, cancel = within(5 * time.Second)
		defer cancel()
		_, err = s.followers()[0].PromoteMember(ctx, "n4")
		p := problemOf(t, err)
		require.Equal(t, trivetpb.Code_MEMBER_CONFLICT, p.Code)
		require.Contains(t, p.Detail, "has not caught up")
		require.False(t, p.Unknown)
		s.awaitRole("n4", "replica")
		s.join("n4", leader, false)
		s.awaitRole("n4", "voter")
		s.converge()
	})
}

// A member votes for a candidate that was added while the member was away. Otherwise no leader
// could be elected here: not the new member, which it does not know, and not the other one, whose
// log is shorter.
func TestSimMemberVotesForACandidateAddedWhileItWasDown(t *testing.T) {
	runSimWith(t, 3, 1, nil, func(s *sim) { voteForAnUnknownMember(t, s) })
}

func voteForAnUnknownMember(t *testing.T, s *sim) {
	s.leader()
	s.awaitKeys()
	leader := s.leader()
	away := s.followers()[0].ID()
	behind := s.followers()[1].ID()
	s.crash(away)
	s.join("n4", leader, false)
	s.awaitRole("n4", "voter")
	require.Nil(t, simPut(leader, "k", "v", time.Second))
	// Only the leader and n4 have this entry.
	s.isolate(behind)
	require.NotNil(t, simPut(leader, "k", "w", 100*time.Millisecond))
	require.Equal(t, leader.raft.LastIndex(), s.node("n4").raft.LastIndex())
	s.crash(leader.ID())
	s.isolate(leader.ID()) // so that the member that is behind never gets what the leader has sent
	s.start(away)
	require.Equal(t, "n4", s.leader().ID())
	require.Nil(t, simPut(s.leader(), "k", "x", 5*time.Second))
	s.awaitRole("n4", "voter")
	s.heal()
	s.start(leader.ID())
	s.converge()
}

// A joining member gets a snapshot if the log is compacted, and may crash at any time meanwhile.
func TestSimJoiningMemberCatchesUpFromASnapshotDespiteCrashes(t *testing.T) {
	runSimWith(t, 3, 1, func(c *Config) { c.SnapshotBytes = 4 << 10 }, func(s *sim) {
		leader := s.leader()
		for i := range 100 {
			require.Nil(t, simPut(leader, "k"+strconv.Itoa(i%10), fmt.Sprintf("%0200d", i), time.Second))
		}
		first, err := leader.logs.FirstIndex()
		require.NoError(t, err)
		require.Greater(t, first, uint64(1), "the scenario: the log was compacted")
		s.join("n4", leader, false)
		for range 5 { // at different points of the transfer
			time.Sleep(7 * time.Millisecond) // virtual
			s.crash("n4")
			s.start("n4")
		}
		s.awaitRole("n4", "voter")
		s.converge()
	})
}

// After a crash at any step of a join, the same command continues it.
func TestSimJoinResumesAfterACrash(t *testing.T) {
	runSimWith(t, 3, 1, nil, func(s *sim) {
		leader := s.leader()
		ctx, cancel := within(20 * time.Second)
		defer cancel()
		// The cluster has added the member, but the member crashed before it had written that.
		disk := s.members["n4"].disk
		require.NoError(t, s.letIn(ctx, "n4", leader, false))
		disk.joined = nil
		require.NoError(t, s.letIn(ctx, "n4", leader, false))
		// The member has written it, and crashed before its first start, and then before it had
		// heard from any other member.
		s.isolate("n4")
		s.start("n4")
		time.Sleep(time.Second) // virtual
		s.crash("n4")
		s.heal()
		s.start("n4")
		s.awaitRole("n4", "voter")
		s.converge()
		// It has a log now, and the leader that added it is down.
		s.crash("n4")
		s.crash(leader.ID())
		s.start("n4")
		s.awaitRole("n4", "voter")
		s.start(leader.ID())
		s.converge()
	})
}

// A member that has a new address is found at once, because it reports the address itself. The
// configuration is updated. This also works for two members at the same time.
func TestSimMembersCanChangeTheirAddresses(t *testing.T) {
	for _, n := range []int{1, 2} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			runSim(t, 3, nil, func(s *sim) {
				s.leader()
				s.converge()
				moved := s.ids[:n]
				for _, id := range moved {
					s.crash(id)
				}
				for _, id := range moved {
					s.members[id].at = id + "b:1"
					s.start(id)
				}
				for range 10_000 {
					conf, _, _ := s.leader().confs.Now()
					there := 0
					for _, id := range moved {
						if srv, _ := raftconf.ServerOf(conf, id); raftconf.PeerOf(srv) == id+"b:1" {
							there++
						}
					}
					if there == n {
						break
					}
					time.Sleep(5 * time.Millisecond) // virtual
				}
				for _, id := range moved {
					srv, _ := raftconf.ServerOf(s.leader().configuration(), id)
					require.Equal(t, id+"b:1", raftconf.PeerOf(srv))
					require.Equal(t, raft.Voter, srv.Suffrage)
				}
				s.converge()
				for _, id := range s.ids {
					s.crash(id)
				}
				for _, id := range s.ids {
					s.start(id)
				}
				s.converge()
			})
		})
	}
}

// The number of waiting changes is limited, so that writes and reads can still use the connection
// to the leader.
func TestSimPendingMembershipChangesAreBounded(t *testing.T) {
	runSimWith(t, 3, 1, nil, func(s *sim) {
		n := s.followers()[0]
		ctx, cancel := within(3 * time.Second)
		defer cancel()
		_, err := n.AddMember(ctx, NewMember{ID: "n4", Peer: "n4:1", Replica: true}) // n4 is not running
		require.NoError(t, err)
		done := make(chan trivetpb.Code, 100)
		for range 100 {
			go func() {
				_, err := n.PromoteMember(ctx, "n4")
				var p *trivetpb.Problem
				errors.As(err, &p)
				done <- p.GetCode()
			}()
		}
		time.Sleep(100 * time.Millisecond) // virtual
		require.Len(t, done, 100-maxChanging)
		require.Nil(t, simPut(n, "k", "v", time.Second))
		count := map[trivetpb.Code]int{}
		for range 100 {
			count[<-done]++
		}
		require.Equal(t, 100-maxChanging, count[trivetpb.Code_OVERLOADED])
		require.Equal(t, maxChanging, count[trivetpb.Code_MEMBER_CONFLICT])
	})
}
