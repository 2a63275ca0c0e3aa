package raftnode

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/memnet"
)

// staleNames fails the dials of n1 to some members, as if n1 resolved their names to former addresses.
type staleNames struct{ of atomic.Pointer[[]string] }

func (sn *staleNames) set(ids ...string) { sn.of.Store(&ids) }

func (sn *staleNames) configure(c *Config) {
	if c.ID != "n1" {
		return
	}
	dial := c.Dial
	c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		if ids := sn.of.Load(); ids != nil && slices.ContainsFunc(*ids, func(id string) bool { return memnet.Addr(id) == address }) {
			return nil, errors.New("no route to host")
		}
		return dial(ctx, address)
	}
}

func TestSimRestartedVoterIsNotReadyUntilTheReadyVotersReachIt(t *testing.T) {
	var stale staleNames
	runSim(t, 3, stale.configure, func(s *sim) {
		s.makeLead(s.node("n2"))
		s.settle()
		s.crash("n3")
		stale.set("n3")
		n3 := s.start("n3")
		pollFor(30*time.Second, func() {
			require.NotEmpty(s.t, n3.Ready(0))
			require.Empty(s.t, s.node("n1").Ready(0))
			require.Empty(s.t, s.node("n2").Ready(0))
		})
		reasons, public := n3.Readiness(0)
		require.Equal(s.t, []string{"waiting for other voters to connect after a start: n1"}, reasons)
		require.Equal(s.t, []string{"waiting for other voters to connect after a start"}, public)
		require.Nil(s.t, simPut(n3, "k", "v", time.Second), "it serves meanwhile")

		stale.set()
		for began := time.Now(); len(n3.Ready(0)) > 0; time.Sleep(time.Millisecond) { // virtual
			require.Less(s.t, time.Since(began), 5*time.Second)
		}
		s.crash("n2")
		require.Nil(s.t, simPut(s.node("n1"), "k", "v", 3*time.Second))
		require.Nil(s.t, simPut(n3, "k", "v", 3*time.Second))
	})
}

func TestSimRestartedVoterDoesNotWaitForAVoterThatIsNotReady(t *testing.T) {
	for name, fault := range map[string]func(*sim, *staleNames){
		"crashed":  func(s *sim, _ *staleNames) { s.crash("n1") },
		"frozen":   func(s *sim, _ *staleNames) { s.net.Freeze("n1", true) },
		"isolated": func(s *sim, _ *staleNames) { s.isolate("n1") },
		"cannot dial": func(s *sim, stale *staleNames) {
			s.crash("n1")
			stale.set("n2", "n3")
			s.start("n1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			var stale staleNames
			runSim(t, 3, stale.configure, func(s *sim) {
				s.makeLead(s.node("n2"))
				s.settle()
				fault(s, &stale)
				for _, id := range []string{"n3", "n2"} {
					s.crash(id)
					s.start(id)
				}
				time.Sleep(5 * time.Second) // virtual
				pollFor(10*time.Second, func() {
					require.Empty(s.t, s.node("n2").Ready(0))
					require.Empty(s.t, s.node("n3").Ready(0))
				})
			})
		})
	}
}

func TestSimHealthyVotersDoNotWaitForConnections(t *testing.T) {
	runSim(t, 5, nil, func(s *sim) {
		s.settle()
		for _, id := range s.ids {
			s.crash(id)
			time.Sleep(3 * time.Second) // virtual: the others' redials back off
			s.start(id)
			pollFor(3*time.Second, func() {
				for _, n := range s.up() {
					_, public := n.Readiness(0)
					require.NotContains(s.t, public, "waiting for other voters to connect after a start", n.ID())
				}
			})
			require.Empty(s.t, s.node(id).Ready(0))
		}
	})
}

// A firewall that lets n1 call only the leader would otherwise keep every other follower unready after a rollout.
func TestSimRestartedVotersStopWaitingForAVoterThatNeverConnects(t *testing.T) {
	var stale staleNames
	runSim(t, 5, stale.configure, func(s *sim) {
		s.makeLead(s.node("n2"))
		s.settle()
		blocked := []string{"n3", "n4", "n5"}
		stale.set(blocked...)
		for _, id := range blocked {
			s.crash(id)
			s.start(id)
			s.converge()
		}
		time.Sleep(maxCallerWait) // virtual
		for _, n := range s.up() {
			require.Empty(s.t, n.Ready(0), n.ID())
		}
	})
}
