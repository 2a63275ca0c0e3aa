package raftnode

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/peer"
	"trivet/raftnode/internal/raftconf"
)

// recoverAlone makes a member a cluster of its own.
func (s *sim) recoverAlone(id string) {
	dir := s.node(id).cfg.DataDir
	s.crash(id)
	_, err := Recover(dir, []Peer{{ID: id, Addr: s.members[id].at}}, testLog(s.t), func(Recovery) error { return nil })
	require.NoError(s.t, err)
	change := s.change
	s.change = func(c *Config) {
		change(c)
		c.onApplied, c.onLeading = nil, nil // there are two histories
	}
	s.start(id)
}

func TestSimStartingMembersStopIfTheirClusterWasRecovered(t *testing.T) {
	for name, arrange := range map[string]func(s *sim){
		"at once": func(*sim) {},
		"the network comes up later": func(s *sim) {
			s.net.Set(s.ids, func(string, string) bool { return true })
			time.AfterFunc(10*time.Second, s.heal)
		},
		"the successor is far away": func(s *sim) {
			s.net.Mu.Lock()
			defer s.net.Mu.Unlock()
			s.net.Delay = func(from, to string) time.Duration {
				if from == "n3" || to == "n3" {
					return 100 * time.Millisecond
				}
				return 0
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			runSim(t, 3, onFiles(t.TempDir(), LogStoreWAL, nil), func(s *sim) {
				s.converge()
				s.crash("n1")
				s.crash("n2")
				s.recoverAlone("n3")
				arrange(s)
				returned := []*Node{s.start("n1"), s.start("n2")}
				require.NotNil(s.t, simPut(returned[0], "k", "v", 20*time.Second))
				time.Sleep(5 * time.Second) // virtual
				for _, n := range returned {
					require.ErrorIs(s.t, n.Err(), errClusterReplaced)
					require.ErrorContains(s.t, n.Err(), s.node("n3").ClusterID())
					require.True(s.t, IsPermanent(n.Err()))
				}
				require.Nil(s.t, simPut(s.node("n3"), "k", "v", time.Second))

				// No verdict is stored, and a peer that does not respond prevents no start.
				s.crashAll()
				s.isolate("n3")
				s.start("n1")
				s.start("n2")
				s.converge()
			})
		})
	}
}

func TestSimRecoveringOneMemberOfALiveClusterDoesNotStopTheOthers(t *testing.T) {
	runSim(t, 3, onFiles(t.TempDir(), LogStoreWAL, nil), func(s *sim) {
		s.converge()
		s.crashAll() // only a member that restarts looks for a successor
		for _, id := range s.ids {
			s.start(id)
		}
		s.converge()
		time.Sleep(time.Second) // virtual
		s.recoverAlone("n3")
		time.Sleep(5 * time.Second) // virtual
		s.requireKeepsServing()
		require.Contains(s.t, s.node("n1").Status().Twins, s.node("n3").ClusterID())
	})
}

// The successor cannot authenticate the old members, but they can authenticate it.
func TestSimStartingMembersFindASuccessorThatNoLongerTrustsThem(t *testing.T) {
	for name, secured := range map[string]bool{"it has rotated its CA": true, "it has enabled TLS": false} {
		t.Run(name, func(t *testing.T) {
			runSecuredSim(t, 3, 0, secured, onFiles(t.TempDir(), LogStoreWAL, nil), func(s *securedSim) {
				s.converge()
				s.crash("n1")
				s.crash("n2")
				s.use("n3", s.certs.signedBy(newTestCerts(s.t).ca, "n3"))
				s.recoverAlone("n3")
				s.converge()
				s.requireReplaced(s.node("n3"), s.start("n1"), s.start("n2"))
			})
		})
	}
}

// requireReplaced requires that the old members acknowledge no write, and stop because of their successor.
func (s *sim) requireReplaced(successor *Node, old ...*Node) {
	s.t.Helper()
	require.NotNil(s.t, simPut(old[0], "k", "v", 20*time.Second))
	time.Sleep(5 * time.Second) // virtual
	for _, n := range old {
		require.ErrorIs(s.t, n.Err(), errClusterReplaced, n.ID())
		require.ErrorContains(s.t, n.Err(), successor.ClusterID())
	}
}

func TestSimSuccessorWithAnotherKeyStopsNoMember(t *testing.T) {
	runSecuredSim(t, 3, 0, true, onFiles(t.TempDir(), LogStoreWAL, nil), func(s *securedSim) {
		s.converge()
		s.crash("n1")
		s.crash("n2")
		s.use("n3", newTestCerts(s.t).of("n3"))
		s.recoverAlone("n3")
		for _, n := range []*Node{s.start("n1"), s.start("n2")} {
			require.Nil(s.t, simPut(n, "k", "v", 20*time.Second))
			require.NoError(s.t, n.Err())
		}
	})
}

func TestSimSuccessorTellsAnUntrustedCallerOnlyThatItsClusterWasReplaced(t *testing.T) {
	runSecuredSim(t, 2, 0, true, onFiles(t.TempDir(), LogStoreWAL, nil), func(s *securedSim) {
		s.converge()
		old := s.node("n1").ClusterID()
		s.crash("n1")
		s.recoverAlone("n2")
		s.converge()
		successor := s.node("n2")
		replyTo := func(cluster string) *trivetpb.HelloReply {
			caller := peer.NewPort(nil, cluster, "n1", testLog(s.t))
			caller.TLS = &peer.TLS{Certificate: newTestCerts(s.t).of("n1").Certificate}
			caller.Address = func(id string) (string, error) { return s.members[id].at, nil }
			caller.DialTo = func(ctx context.Context, address string) (net.Conn, error) { return s.net.Dial(ctx, "n1", address) }
			r := caller.Probe(s.t.Context(), "n2")
			require.NotEmpty(s.t, r.GetRefused())
			r.Refused = ""
			return r
		}
		want := &trivetpb.HelloReply{Code: trivetpb.HelloReply_OTHER_CLUSTER, ClusterId: successor.ClusterID(), Successor: true}
		require.EqualExportedValues(s.t, want, replyTo(old))
		for _, cluster := range []string{successor.ClusterID(), old[:raftconf.OriginLen] + "00000000", ""} {
			require.EqualExportedValues(s.t, &trivetpb.HelloReply{}, replyTo(cluster), cluster)
		}
		require.Empty(s.t, successor.Status().Twins)
	})
}
