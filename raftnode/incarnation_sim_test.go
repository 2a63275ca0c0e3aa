package raftnode

import (
	"io"
	"net"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/memnet"
	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
)

// Incarnations as part of the configuration, in virtual time.

// requireIncarnations checks that a configuration has the members' actual incarnations, and that users never
// see them.
func (s *sim) requireIncarnations(conf raft.Configuration) {
	s.t.Helper()
	for _, srv := range conf.Servers {
		incarnation := raftconf.IncarnationOf(srv)
		if s.node(string(srv.ID)) != nil {
			require.Equal(s.t, s.members[string(srv.ID)].disk.incarnation, incarnation, "of %s in %v", srv.ID, conf)
		}
		require.True(s.t, incarnation != "" || srv.Suffrage != raft.Voter, "%s votes without a folder: %v", srv.ID, conf)
	}
}

// awaitIncarnations waits until the configuration has an incarnation for this many members.
func (s *sim) awaitIncarnations(members int) {
	s.t.Helper()
	for range 10_000 {
		if conf, _, _ := s.leader().confs.Now(); len(conf.Servers) == members && len(raftconf.IncarnationsOf(conf)) == members {
			return
		}
		time.Sleep(5 * time.Millisecond) // virtual
	}
	conf, _, _ := s.leader().confs.Now()
	s.t.Fatalf("not %d members with folders in 50 seconds: %v", members, conf)
}

// A member is down while an ID is removed and added again, and learns of both only from a snapshot. It must
// refuse the removed incarnation, which calls first. With that vote, it could lead without the entries that the
// replacement acknowledged.
func TestSimRemovedIncarnationCannotVoteAfterASnapshot(t *testing.T) {
	runSimWith(t, 3, 2, func(c *Config) { c.SnapshotBytes = 4 << 10 }, func(s *sim) {
		leader := s.leader()
		s.converge()
		away, id := s.followers()[0].ID(), s.followers()[1].ID()
		s.isolate(away)
		ctx, cancel := within(60 * time.Second)
		defer cancel()
		for _, more := range []string{"n4", "n5"} {
			s.join(more, leader, false)
			s.awaitVoter(more, leader)
		}
		removed := s.members[id].disk
		s.crash(id)
		_, err := leader.RemoveMember(ctx, id)
		require.NoError(t, err)
		s.wipe(id)
		s.join(id, leader, false)
		s.awaitVoter(id, leader)
		for _, more := range []string{"n4", "n5"} {
			_, err = leader.RemoveMember(ctx, more)
			require.NoError(t, err)
			s.crash(more)
		}
		for i := range 100 {
			require.Nil(t, simPut(leader, "k"+strconv.Itoa(i%10), string(make([]byte, 200)), time.Second))
		}
		require.True(t, simCompacted(leader), "the scenario: the log was compacted")

		// It returns while the replacement is down.
		s.crash(id)
		s.heal()
		require.Nil(t, simPut(leader, "k", "v", 10*time.Second))
		_, err = simGet(s.node(away), "k", 10*time.Second)
		require.NoError(t, err)
		require.Positive(t, s.node(away).Stats().SnapshotsRestored, "the scenario: it came by a snapshot")

		// The replacement has acknowledged entries that this member lacks.
		s.isolate(away)
		s.start(id)
		require.Nil(t, simPut(leader, "k", "w", 10*time.Second))
		added := s.members[id].disk
		s.crash(id)
		s.crash(leader.ID())
		s.heal()
		s.members[id].disk = removed
		old := s.start(id)
		time.Sleep(10 * time.Second) // virtual
		require.Nil(t, s.node(away).proposer.Leading(), "%s is elected by a folder that was removed", away)
		require.Error(t, old.Err())
		s.crash(id)
		s.members[id].disk = added
		s.start(id)
		s.start(leader.ID())
		s.converge()
		v, err := simGet(s.node(away), "k", 5*time.Second)
		require.NoError(t, err)
		require.Equal(t, "w", v)
	})
}

func simCompacted(n *Node) bool {
	first, err := n.logs.FirstIndex()
	return err == nil && first > 1
}

func (s *sim) awaitVoter(id string, n *Node) {
	s.t.Helper()
	for range 10_000 {
		if conf, _, _ := n.confs.Now(); roleIn(conf, id) == "voter" {
			return
		}
		time.Sleep(5 * time.Millisecond) // virtual
	}
	s.t.Fatalf("%s is no voter in 50 seconds", id)
}

// bootstrapWithoutIncarnations gives all initial members the directory of a cluster that predates incarnations, and
// starts those that are named.
func (s *sim) bootstrapWithoutIncarnations(start ...string) {
	for _, id := range s.first {
		s.wipe(id)
		s.members[id].disk.formed = true
	}
	for _, id := range start {
		s.start(id)
	}
}

// If the stored configuration has no incarnations, each member has its own recorded. A wiped member is then refused.
func TestSimIncarnationsAreRecordedAfterAnUpgrade(t *testing.T) {
	longtest.Skip(t)
	runSimWith(t, 3, 1, nil, func(s *sim) {
		s.bootstrapWithoutIncarnations(s.first...)
		s.join("n4", s.leader(), true)
		s.awaitIncarnations(4)
		s.requireIncarnations(s.leader().configuration())
		s.awaitRole("n4", "replica")
		s.awaitRole("n1", "voter")
		s.converge()

		id := s.followers()[0].ID()
		kept := s.members[id].disk
		s.wipe(id)
		require.ErrorIs(t, s.awaitFailure(s.start(id)), errDataDirRejected)
		s.crash(id)
		s.members[id].disk = kept
		s.start(id)
		s.converge()
	})
}

// Before its incarnation is recorded, a wiped voter takes no part, whether it bootstraps or joins.
func TestSimWipedVoterIsRefusedWithoutRecordedIncarnations(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.bootstrapWithoutIncarnations("n1", "n2")
		s.leader()
		time.Sleep(time.Second) // virtual
		require.Len(t, raftconf.IncarnationsOf(s.leader().configuration()), 2)
		s.wipe("n3")
		require.ErrorIs(t, s.awaitFailure(s.start("n3")), errDataDirRejected)
		s.crash("n3")
		ctx, cancel := within(5 * time.Second)
		defer cancel()
		require.ErrorContains(t, s.letIn(ctx, "n3", s.leader(), false), "returned with a different data directory")
		_, err := s.leader().RemoveMember(ctx, "n3")
		require.NoError(t, err)
		s.join("n3", s.leader(), false)
		s.awaitRole("n3", "voter")
		s.awaitIncarnations(3)
		s.converge()
	})
}

// A member that was added before it first ran has its incarnation recorded when it starts, and votes only after
// that.
func TestSimMemberAddedInAdvanceRecordsItsIncarnation(t *testing.T) {
	runSimWith(t, 3, 1, nil, func(s *sim) {
		leader := s.leader()
		ctx, cancel := within(60 * time.Second)
		defer cancel()
		c, err := leader.AddMember(ctx, NewMember{ID: "n4", Peer: "n4:1", Replica: true})
		require.NoError(t, err)
		srv, _ := raftconf.ServerOf(leader.configuration(), "n4")
		require.Empty(t, raftconf.IncarnationOf(srv))
		m := s.members["n4"]
		m.disk.joined = &Joined{Cluster: s.leader().ClusterID(), Index: c.Index, Members: s.peers()}
		m.in = true
		s.start("n4")
		_, err = leader.PromoteMember(ctx, "n4")
		require.NoError(t, err)
		s.awaitRole("n4", "voter")
		s.converge()

		// Its role and address change, but its incarnation does not.
		_, err = leader.DemoteMember(ctx, "n4")
		require.NoError(t, err)
		s.converge()
		s.crash("n4")
		m.at = "n4b:1"
		s.start("n4")
		for range 1000 {
			if srv, _ = raftconf.ServerOf(leader.configuration(), "n4"); raftconf.PeerOf(srv) == m.at {
				break
			}
			time.Sleep(10 * time.Millisecond) // virtual
		}
		require.Equal(t, m.at, raftconf.PeerOf(srv))
		s.converge()
		status, err := leader.Cluster(ctx)
		require.NoError(t, err)
		for _, shown := range status.Members {
			require.True(t, raftconf.IsAddress(shown.Peer) && raftconf.PeerOf(raft.Server{Address: raft.ServerAddress(shown.Peer)}) == shown.Peer, shown.Peer)
		}
	})
}

// A member crashes before it learns of its admission, and asks again from another address. Its incarnation
// identifies it. Another incarnation is refused, as is an address that is in use.
func TestSimJoinCanBeRetriedFromAnotherAddress(t *testing.T) {
	skipUnderTLS(t)
	runSimWith(t, 3, 1, nil, func(s *sim) {
		leader := s.leader()
		s.converge()
		ctx, cancel := within(30 * time.Second)
		defer cancel()
		m := s.members["n4"]
		require.NoError(t, s.letIn(ctx, "n4", leader, false))
		m.at = memnet.Addr("n1")
		require.ErrorContains(t, s.letIn(ctx, "n4", leader, false), "is used by member n1")
		m.at = "n4b:1"
		_, err := leader.AddMember(ctx, NewMember{ID: "n4", Peer: m.at, Replica: true, Incarnation: "other"})
		require.ErrorContains(t, err, "member n4 is at "+memnet.Addr("n4"))
		s.join("n4", leader, false)
		s.awaitRole("n4", "voter")
		srv, _ := raftconf.ServerOf(leader.configuration(), "n4")
		require.Equal(t, raftconf.ServerAddress(m.at, m.disk.incarnation, ""), srv.Address)
		s.converge()
	})
}

// A removed incarnation that returns after its ID was reused is told of its removal and stops. It cannot move
// its replacement either.
func TestSimRemovedIncarnationStopsWhenItsIDIsReused(t *testing.T) {
	runSimWith(t, 3, 0, nil, func(s *sim) {
		leader := s.leader()
		s.converge()
		id := s.followers()[0].ID()
		removed := s.members[id].disk
		s.crash(id)
		ctx, cancel := within(30 * time.Second)
		defer cancel()
		_, err := leader.RemoveMember(ctx, id)
		require.NoError(t, err)
		s.wipe(id)
		s.join(id, leader, false)
		s.awaitRole(id, "voter")
		s.converge()
		added := s.members[id].disk
		s.crash(id)
		s.members[id].disk, s.members[id].at = removed, "elsewhere:1"
		require.ErrorIs(t, s.awaitFailure(s.start(id)), ErrRemoved)
		s.crash(id)
		require.Empty(t, leader.port.At[id])
		s.members[id].disk, s.members[id].at = added, memnet.Addr(id)
		s.start(id)
		s.converge()
	})
}

// A new configuration closes the connections, in both directions, with the incarnations that it excludes, and
// no others.
func TestSimNewConfigurationDisconnectsOnlyIncarnationsThatItExcludes(t *testing.T) {
	skipUnderTLS(t)
	runSimWith(t, 3, 1, nil, func(s *sim) {
		leader := s.leader()
		s.converge()
		id := s.followers()[0].ID()
		incarnation := s.members[id].disk.incarnation
		with := map[string]peer.Conn{
			"called":            {ID: id, Incarnation: incarnation, Met: true},
			"called, other":     {ID: id, Incarnation: "other", Met: true},
			"called, under way": {ID: id},
			"calls":             {ID: id, Incarnation: incarnation, Met: true, Incoming: true, Claim: 1},
			"calls, removed":    {ID: id, Incarnation: "other", Met: true, Incoming: true, Claim: 1},
			"calls, later":      {ID: id, Incarnation: "other", Met: true, Incoming: true, Claim: 1 << 40},
		}
		conns := map[string]net.Conn{}
		for name, c := range with {
			a, b := net.Pipe()
			require.True(t, leader.port.Track(a, c))
			conns[name] = b
		}
		ctx, cancel := within(5 * time.Second)
		defer cancel()
		_, err := leader.AddMember(ctx, NewMember{ID: "n4", Peer: "n4:1", Replica: true})
		require.NoError(t, err)
		for name, c := range conns {
			c.SetReadDeadline(time.Now())
			_, err := c.Read(make([]byte, 1))
			if name == "called, other" || name == "calls, removed" {
				require.ErrorIs(t, err, io.EOF, name)
			} else {
				require.ErrorIs(t, err, os.ErrDeadlineExceeded, name)
			}
		}
	})
}

// A delayed removal does not remove the member's replacement.
func TestSimDelayedRemovalDoesNotRemoveANewMemberWithTheSameID(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		leader := s.leader()
		s.awaitIncarnations(3)
		id := s.followers()[0].ID()
		conf, _, _ := leader.confs.Now()
		server, _ := raftconf.ServerOf(conf, id)
		late := &trivetpb.MembershipRequest{Change: trivetpb.MembershipRequest_REMOVE, Id: id, Incarnation: raftconf.IncarnationOf(server)}
		ctx, cancel := within(time.Minute)
		defer cancel()
		_, err := leader.RemoveMember(ctx, id)
		require.NoError(t, err)
		s.crash(id)
		s.members[id].disk = newSimDisk()
		s.join(id, leader, false)
		s.awaitRole(id, "voter")

		leader = s.leader()
		require.Equal(t, trivetpb.Code_MEMBER_CONFLICT, leader.changeAsLeader(ctx, late).GetProblem().GetCode())
		conf, _, _ = leader.confs.Now()
		require.True(t, raftconf.HasServer(conf, id))
		_, err = leader.RemoveMember(ctx, id)
		require.NoError(t, err)
		conf, _, _ = leader.confs.Now()
		require.False(t, raftconf.HasServer(conf, id))
	})
}
