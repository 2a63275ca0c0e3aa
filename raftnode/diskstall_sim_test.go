package raftnode

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
)

func TestSimStallOfAllDisksStopsNoMember(t *testing.T) {
	longtest.Skip(t)
	for _, members := range []int{1, 3, 5} {
		t.Run(fmt.Sprint(members), func(t *testing.T) {
			runSim(t, members, nil, func(s *sim) {
				s.converge()
				for i, id := range s.ids { // they return one after the other
					time.AfterFunc(time.Minute+time.Duration(i)*500*time.Millisecond, s.hangDisk(id))
				}
				require.Nil(s.t, simPut(s.leader(), "k", "v", 2*time.Minute))
				time.Sleep(10 * time.Second) // virtual
				for _, n := range s.up() {
					require.NoError(s.t, n.Err())
				}
				s.converge()
			})
		})
	}
}

// A leader syncs a configuration before it sends it, so the followers have nothing to write.
func TestSimStallOfAllDisksDoesNotStopTheLeaderIfOnlyItIsWriting(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.converge()
		time.Sleep(5 * time.Second) // virtual
		leader := s.leader()
		for _, id := range s.ids {
			time.AfterFunc(20*time.Second, s.hangDisk(id))
		}
		leader.raft.AddNonvoter("n9", "n9:1", 0, 0)
		time.Sleep(30 * time.Second) // virtual
		require.NoError(s.t, leader.Err())
		require.Nil(s.t, simPut(leader, "k", "v", time.Second))
	})
}

func TestSimMemberStopsIfItsDiskStaysHungAfterTheOthersRecover(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.converge()
		leader := s.leader()
		defer s.hangDisk(leader.ID())()
		for _, n := range s.followers() {
			time.AfterFunc(20*time.Second, s.hangDisk(n.ID()))
		}
		follower := s.followers()[0]
		require.NotNil(s.t, simPut(leader, "k", "v", 19*time.Second))
		require.NoError(s.t, leader.Err())
		status, err := leader.Cluster(s.t.Context())
		require.NoError(s.t, err)
		for _, m := range status.Members {
			require.True(s.t, m.Resources.DiskStalled, m.ID)
		}
		require.ErrorContains(s.t, s.awaitFailure(leader), "takes longer than 5s")
		require.Nil(s.t, simPut(follower, "k", "v", 5*time.Second))
	})
}

// The leader cannot tell that the others are a healthy quorum, and its heartbeats would keep them from electing another.
func TestSimLeaderWithAHungDiskAndAnUnreachableVoterStepsDown(t *testing.T) {
	runSim(t, 3, nil, func(s *sim) {
		s.converge()
		leader, near, far := s.leader().ID(), s.followers()[0], s.followers()[1].ID()
		s.net.Set(s.ids, func(from, to string) bool { return from == leader && to == far || from == far && to == leader })
		time.Sleep(3 * time.Second) // virtual
		defer s.hangDisk(leader)()
		require.Nil(s.t, simPut(near, "k", "v", 15*time.Second))
	})
}

// The leader hears from every voter, so it knows that no quorum can replace it.
func TestSimLeaderWithAHungDiskServesReadsIfNoQuorumCanReplaceIt(t *testing.T) {
	for _, c := range []struct{ voters, stalled int }{{3, 3}, {3, 2}, {2, 1}} {
		t.Run(fmt.Sprintf("%d of %d disks", c.stalled, c.voters), func(t *testing.T) {
			runSim(t, c.voters, nil, func(s *sim) {
				s.converge()
				s.writeFor(time.Second)
				leader := s.leader()
				for _, n := range append([]*Node{leader}, s.followers()...)[:c.stalled] {
					defer s.hangDisk(n.ID())()
				}
				simPut(leader, "k", "v", time.Second)
				for second := 1; second < 15; second++ {
					_, err := simGet(leader, "k", time.Second)
					require.NoError(s.t, err, "after %d s", second)
					time.Sleep(time.Second) // virtual
				}
			})
		})
	}
}
