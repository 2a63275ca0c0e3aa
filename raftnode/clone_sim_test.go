package raftnode

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/memnet"
	"trivet/store"
)

// cloneAll clones all members. It runs the given clones on a network of their own, and stops them again.
func (s *sim) cloneAll(running ...string) *sim {
	s.makeLead(s.node("n1"))
	s.converge()
	time.Sleep(2 * saveInterval) // virtual
	d := &sim{
		t: s.t, net: memnet.New(), ids: s.ids, first: s.first, change: s.change,
		members: map[string]*simMember{}, leaders: map[uint64]string{}, hashes: map[uint64]uint64{},
	}
	for id, m := range s.members {
		d.members[id] = &simMember{id: id, disk: m.disk.clone(), at: m.at, in: m.in}
	}
	s.t.Cleanup(d.crashAll)
	for _, id := range running {
		d.start(id)
	}
	if len(running) > 0 {
		d.converge()
		time.Sleep(2 * saveInterval) // virtual
	}
	return d
}

func (s *sim) crashAll() {
	for _, id := range s.ids {
		s.crash(id)
	}
}

// escape ends a drill, and starts one of its members on the network of s.
func (s *sim) escape(drill *sim, id, listensAt, announces string) *Node {
	drill.crashAll()
	c := drill.config(id)
	c.PeerListener, c.AdvertisePeer, c.onApplied, c.onLeading = s.net.ListenAt("clone", listensAt), announces, nil, nil
	c.Dial = func(ctx context.Context, address string) (net.Conn, error) { return s.net.Dial(ctx, "clone", address) }
	n, err := Open(c)
	require.NoError(s.t, err)
	drill.members[id].node = n
	return n
}

// requireKeepsServing writes and reads through every running member for ten seconds.
func (s *sim) requireKeepsServing() {
	s.t.Helper()
	for i := range 20 {
		for _, n := range s.up() {
			require.NoError(s.t, n.Err(), n.ID())
			require.Nil(s.t, simPut(n, "k", fmt.Sprint(i), time.Second), n.ID())
			value, err := simGet(n, "k", time.Second)
			require.NoError(s.t, err, n.ID())
			require.Equal(s.t, fmt.Sprint(i), value)
		}
		time.Sleep(500 * time.Millisecond) // virtual
	}
}

func TestSimClonedMemberStopsWithoutStoppingTheOriginals(t *testing.T) {
	own, other := memnet.Addr("n3"), memnet.Addr("clone")
	for name, c := range map[string]struct {
		listensAt, announces string
		originalDown         bool
	}{
		"under its original's name":  {other, own, false},
		"under another name":         {other, other, false},
		"while its original is down": {other, other, true},
		"in its original's place":    {own, own, true},
	} {
		// A clone of n1 that has run leaves evidence of a rollback against n1. A clone that has not run leaves
		// evidence of a fork.
		for _, ran := range [][]string{{"n1", "n2", "n3"}, {"n2", "n3"}, {}} {
			t.Run(fmt.Sprint(name, ran), func(t *testing.T) {
				if len(ran) < 3 {
					longtest.Skip(t)
				}
				runSim(t, 3, nil, func(s *sim) {
					drill := s.cloneAll(ran...)
					s.converge()
					time.Sleep(2 * saveInterval) // virtual
					if c.originalDown {
						s.crash("n3")
					}
					term := s.leader().Term()
					clone := s.escape(drill, "n3", c.listensAt, c.announces)
					s.requireKeepsServing()
					require.ErrorIs(s.t, clone.Err(), errRolledBack)
					require.Equal(s.t, term, s.leader().Term())
					drill.crashAll()
					if c.originalDown {
						s.start("n3")
					}
					s.converge()
				})
			})
		}
	}
}

// forgetProgress leaves the members without evidence against any clone, as on a cluster that has been idle.
func (s *sim) forgetProgress() {
	for _, n := range s.up() {
		n.progressRecord.mu.Lock()
		clear(n.progressRecord.stored.Peers)
		n.progressRecord.mu.Unlock()
	}
}

// accuseAs makes a handshake with the given evidence, in the name of a member.
func accuseAs(n *Node, from *simMember, change func(*trivetpb.Hello)) {
	h := &trivetpb.Hello{From: from.id, Incarnation: from.disk.incarnation, ClusterId: n.ClusterID(), JoinedAt: 1, ConfigIndex: 1, Level: store.Level}
	change(h)
	peerAdmission{n}.Admit(h, new(trivetpb.HelloReply))
}

// falseEvidence is what clones can show against a member.
func falseEvidence(n *Node) map[string]func(*trivetpb.Hello) {
	return map[string]func(*trivetpb.Hello){
		"rollback": func(h *trivetpb.Hello) {
			h.Seen = &trivetpb.Progress{Incarnation: n.storage.Incarnation, Start: n.progress().Start + 1}
		},
		"fork": func(h *trivetpb.Hello) { h.Terms = []*trivetpb.Progress{{Term: 1000, Index: 2}} },
	}
}

func TestSimRefutedRollbackEvidencePausesAMemberOnlyOnce(t *testing.T) {
	runSimWith(t, 3, 1, nil, func(s *sim) {
		s.converge()
		for _, from := range []string{"n3", "n4"} { // n4 joined only the clones
			for kind, evidence := range falseEvidence(s.node("n1")) {
				accuse := func() {
					accuseAs(s.node("n1"), s.members[from], func(h *trivetpb.Hello) { evidence(h); h.ConfigIndex = late })
				}
				accuse()
				require.NotEmpty(s.t, s.node("n1").pauseReason(), "%s by %s", kind, from)
				s.requireKeepsServing()
				accuse()
				require.Empty(s.t, s.node("n1").pauseReason(), "%s by %s", kind, from)
			}
		}
	})
}

func TestSimMemberAccusedOfARollbackPausesUntilItsAccuserResponds(t *testing.T) {
	for _, kind := range []string{"rollback", "fork"} {
		t.Run(kind, func(t *testing.T) {
			runSimWith(t, 1, 1, nil, func(s *sim) { // a sole voter could serve without any connection
				voter := s.leader()
				s.join("n2", voter, true)
				s.converge()
				s.crash("n2")
				accuseAs(voter, s.members["n2"], func(h *trivetpb.Hello) { falseEvidence(voter)[kind](h); h.ConfigIndex = late })
				time.Sleep(time.Minute) // virtual
				require.NoError(s.t, voter.Err())
				requirePaused(s.t, voter)
				s.start("n2")
				time.Sleep(time.Second) // virtual
				s.requireKeepsServing()
			})
		})
	}
}

func requirePaused(t *testing.T, n *Node) {
	t.Helper()
	require.Contains(t, fmt.Sprint(n.Ready(0)), "the member is paused")
	require.Contains(t, simPut(n, "k", "v", time.Second).GetDetail(), "the member is paused")
	for _, c := range []Consistency{Linearizable, Bounded, Session, Stale} {
		ctx, cancel := within(time.Second)
		_, err := n.AwaitRead(ctx, ReadOptions{Consistency: c, MaxStaleness: time.Hour})
		cancel()
		require.ErrorContains(t, err, "the member is paused", c)
	}
}

// The clone has no evidence against the originals, and they have none against it.
func TestSimCloneCannotChangeTheAddressOfARunningMember(t *testing.T) {
	for _, id := range []string{"n1", "n3"} { // the leader and a follower
		t.Run(id, func(t *testing.T) {
			runSim(t, 3, nil, func(s *sim) {
				drill := s.cloneAll()
				s.forgetProgress()
				clone := s.escape(drill, id, memnet.Addr("clone"), memnet.Addr("clone"))
				time.Sleep(3 * time.Second) // virtual
				require.Contains(s.t, fmt.Sprint(clone.Ready(0)), "is still running at its configured address")
				for _, n := range s.up() {
					address, _ := n.peerAddress(id)
					require.Equal(s.t, memnet.Addr(id), address)
					require.Empty(s.t, n.port.Announced(id))
				}
				s.requireKeepsServing()
			})
		})
	}
}

func TestSimMembersCanChangeAddressesWhileTheOldOnesStillReachThem(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.converge()
		s.crashAll()
		for _, id := range s.ids {
			s.members[id].at = memnet.Addr("new-" + id)
			s.start(id)
			s.net.Mu.Lock()
			s.net.Listeners[memnet.Addr(id)] = s.net.Listeners[s.members[id].at]
			s.net.Mu.Unlock()
		}
		time.Sleep(10 * time.Second) // virtual
		for _, n := range s.up() {
			require.Equal(s.t, s.members[n.ID()].at, n.configuredAddress())
		}
		s.converge()
	})
}

func TestSimMemberRemovedInAClonedClusterKeepsRunningInTheOriginal(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		drill := s.cloneAll("n1", "n2", "n3")
		drill.makeLead(drill.node("n2"))
		_, err := drill.node("n2").changeMembers(s.t.Context(), &trivetpb.MembershipRequest{Change: trivetpb.MembershipRequest_REMOVE, Id: "n1"})
		require.NoError(s.t, err)
		time.Sleep(2 * saveInterval) // virtual
		s.converge()
		time.Sleep(2 * saveInterval) // virtual
		s.crash("n3")
		s.escape(drill, "n3", memnet.Addr("n3"), memnet.Addr("n3"))
		s.requireKeepsServing()
		require.Len(s.t, s.up(), 2)
		require.NoError(s.t, s.node("n1").Err())
	})
}

// This is indistinguishable from a rollback of n1 and n2 whose only witness fails, so only an operator may end
// the pause.
func TestSimRecoveryResumesAMemberPausedByUnverifiableRollbackEvidence(t *testing.T) {
	longtest.Skip(t)
	runSim(t, 3, onFiles(t.TempDir(), LogStoreWAL, nil), func(s *sim) {
		s.makeLead(s.node("n1"))
		s.converge()
		s.crash("n3")
		require.Nil(s.t, simPut(s.node("n1"), "acknowledged", "v", time.Second))
		for _, n := range s.up() {
			accuseAs(n, s.members["n3"], falseEvidence(n)["rollback"])
		}
		time.Sleep(time.Minute) // virtual
		for _, n := range s.up() {
			requirePaused(s.t, n)
		}

		s.crash("n2")
		s.recoverAlone("n1")
		value, err := simGet(s.node("n1"), "acknowledged", 10*time.Second)
		require.NoError(s.t, err)
		require.Equal(s.t, "v", value)
	})
}
