package raftnode

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/capacity"
	"trivet/store"
)

// simDisks holds the used MiB of each member's disk of 1 GiB.
type simDisks [3]atomic.Uint64

func (d *simDisks) configure(c *Config) {
	used := &d[c.ID[1]-'1']
	c.Sizing, c.space = &Sizing{}, func() (free, size uint64) { return 1<<30 - used.Load()<<20, 1 << 30 }
}

func TestSimLeaderWithANearlyFullDiskTurnsUnreadyAndRecovers(t *testing.T) {
	var used simDisks
	runSim(t, 3, used.configure, func(s *sim) {
		sick := s.node("n1")
		reasons := func() string {
			time.Sleep(8 * capacity.Interval) // virtual
			return strings.Join(sick.Ready(0), "; ")
		}
		s.makeLead(sick)
		require.Nil(s.t, simPut(sick, "a", strings.Repeat("x", 1<<20), time.Second))
		used[0].Store(1024 - 150)
		require.Contains(s.t, reasons(), "cannot hold the data: its free disk space")
		require.NotEqual(s.t, "n1", s.leader().ID())
		require.Nil(s.t, simPut(sick, "b", "", time.Second))
		require.Error(s.t, s.leader().transferLeadership(s.t.Context(), "n1"))
		term := sick.Term()

		used[0].Store(0)
		require.Empty(s.t, reasons())

		for i := range used {
			used[i].Store(1024 - 150)
		}
		require.Empty(s.t, reasons(), "no member is better off")
		require.Equal(s.t, trivetpb.Code_QUOTA_EXCEEDED, simPut(sick, "c", "", time.Second).GetCode())
		require.Equal(s.t, term, sick.Term())
	})
}

func TestSimAMemberThatCannotHoldTheDataIsNotPromoted(t *testing.T) {
	var used simDisks
	runSimWith(t, 1, 1, used.configure, func(s *sim) {
		leader := s.leader()
		for i := range 2 {
			require.Nil(s.t, simPut(leader, fmt.Sprint(i), strings.Repeat("x", 1<<20), time.Second))
		}
		used[1].Store(1024 - 150)
		s.join("n2", leader, true)
		promote := func() error {
			time.Sleep(5 * capacity.Interval) // virtual
			_, err := leader.changeMembers(s.t.Context(), &trivetpb.MembershipRequest{Change: trivetpb.MembershipRequest_PROMOTE, Id: "n2"})
			return err
		}
		require.ErrorContains(s.t, promote(), "member n2 remains a replica: its free disk space")
		used[1].Store(0)
		require.NoError(s.t, promote())
	})
}

func TestSimHistoryLimitIsKeptIfOneVoterIsBrieflyDownAndAnotherHasAFullDisk(t *testing.T) {
	var used simDisks
	runSim(t, 3, used.configure, func(s *sim) {
		leader := s.node("n1")
		s.makeLead(leader)
		after := func(d time.Duration) store.Capacity {
			time.Sleep(d) // virtual
			return leader.store.Stats().Settings.Capacity
		}
		used[1].Store(1024 - 100)
		before := after(10 * time.Second)
		s.crash("n3")
		during := after(10 * time.Second)
		require.True(s.t, during.DiskFull, "the quorum needs the full member")
		require.Equal(s.t, before.HistoryBytes, during.HistoryBytes)
		require.EqualValues(s.t, 1<<20, after(capacity.RestartGrace).HistoryBytes, "deletes must free space if the voter stays away")
		s.start("n3")
		require.Equal(s.t, before, after(10*time.Second))
	})
}
