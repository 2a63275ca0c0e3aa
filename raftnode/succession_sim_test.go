package raftnode

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/raftnode/internal/memnet"
)

// requireSuccessor crashes the leader, and requires that want wins the next term without waiting for a timeout.
func requireSuccessor(s *sim, leader, want string) {
	term, began := s.node(leader).Term(), time.Now()
	s.crash(leader)
	successor := s.leaderAfter(term)
	require.Equal(s.t, want, successor.ID())
	require.Equal(s.t, term+1, successor.Term())
	require.Less(s.t, time.Since(began), atOnce) // virtual
}

func TestSimFailoverTieBreakRotatesAmongEqualLogs(t *testing.T) {
	for _, c := range []struct{ leader, successor string }{{"n2", "n3"}, {"n5", "n1"}} {
		t.Run("after "+c.leader, func(t *testing.T) {
			runSim(t, 5, nil, func(s *sim) {
				s.converge()
				s.makeLead(s.node(c.leader))
				time.Sleep(3 * time.Second) // virtual
				s.converge()
				requireSuccessor(s, c.leader, c.successor)
			})
		})
	}
}

// With a bare quorum, nobody else can win.
func TestSimFormerLeaderWithTheLongestLogWinsTheFailover(t *testing.T) {
	runSim(t, 5, nil, func(s *sim) {
		s.converge()
		for _, id := range []string{"n3", "n5"} {
			s.makeLead(s.node(id))
			s.converge()
		}
		s.crash("n4")
		time.Sleep(300 * time.Millisecond) // virtual
		s.net.Mu.Lock()
		s.net.OnWrite = func(conn *memnet.Conn) memnet.WriteFate {
			if conn.Local == "n5" && conn.Remote != "n3" {
				return memnet.Lost
			}
			return memnet.Delivered
		}
		s.net.Mu.Unlock()
		require.Error(s.t, simPut(s.node("n5"), "k", "v", 10*time.Millisecond))
		require.Equal(s.t, s.node("n2").raft.LastIndex()+1, s.node("n3").raft.LastIndex())
		requireSuccessor(s, "n5", "n3")
	})
}
