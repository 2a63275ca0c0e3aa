package raftnode

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/capacity"
)

func TestSimAutomaticQuotaFitsTheMemoryOfAQuorumOfVoters(t *testing.T) {
	memory := map[string]uint64{"n1": 1 << 30, "n2": 256 << 20, "n3": 512 << 20}
	runSim(t, 3, func(c *Config) { c.Sizing = &Sizing{MemoryBytes: memory[c.ID], Quota: QuotaAutomatic} }, func(s *sim) {
		quotaMiB := func() uint64 {
			time.Sleep(10 * time.Second)
			return s.leader().store.Stats().Settings.Quota() >> 20
		}
		require.EqualValues(s.t, 128, quotaMiB())
		s.crash("n3")
		s.crash("n1")
		s.crash("n2")
		s.start("n1")
		s.start("n2")
		require.EqualValues(s.t, 128, quotaMiB(), "an absent voter still counts")
		memory["n3"] = 2 << 30
		s.start("n3")
		require.EqualValues(s.t, 384, quotaMiB())
		index := s.leader().store.Index()
		quotaMiB()
		require.Equal(s.t, index, s.leader().store.Index(), "a steady cluster writes nothing")
	})
}

func TestSimFullDisksRefusePutsBeforeTheyReachTheLog(t *testing.T) {
	runSim(t, 1, nil, func(s *sim) {
		n := s.leader()
		require.Nil(s.t, simPut(n, "k", "v", time.Second))
		synctest.Wait() // for a check of the capacity that is due now
		require.NoError(s.t, n.proposeSettings(n.proposer.Leading(), &trivetpb.Settings{Capacity: &trivetpb.Capacity{DiskFull: true}}))
		index := n.store.Index()
		require.Contains(s.t, simPut(n, "k", "w", time.Second).GetDetail(), "disks are full")
		require.Equal(s.t, index, n.store.Index())

		remove := &trivetpb.Op{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Key: []byte("k")}}}
		results, err := n.Propose(s.t.Context(), append(addCounter(), &trivetpb.Command{Command: &trivetpb.Command_Op{Op: remove}}))
		require.NoError(s.t, err)
		require.Equal(s.t, trivetpb.Code_OVERLOADED, results[0].Problem.GetCode())
		require.Nil(s.t, results[1].Problem)
		require.Zero(s.t, n.store.Stats().Keys)
		require.EqualValues(s.t, 2, n.Stats().ProposalsFailed[FailedOverloaded], "an alert depends on it")

		time.Sleep(3 * capacity.Interval) // virtual
		require.Nil(s.t, simPut(n, "k", "w", time.Second), "a leader without Sizing lifts the limits of its predecessor")
	})
}
