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

func TestSimMemoryLowersAFixedQuotaOnlyIfItIsNewlySet(t *testing.T) {
	const MiB = 1 << 20
	restart := func(s *sim) uint64 {
		for _, id := range []string{"n1", "n2", "n3"} {
			s.crash(id)
			s.start(id)
			time.Sleep(10 * time.Second)
		}
		return s.leader().store.Stats().Quota() / MiB
	}
	var quota uint64
	var limits *Sizing
	configure := func(c *Config) { c.Quota, c.Sizing = quota, limits }
	fixed := &Sizing{MemoryBytes: 512 * MiB, Quota: QuotaFixed}

	quota, limits = 1024*MiB, nil // like an earlier release, these members ignore their memory
	runSim(t, 3, configure, func(s *sim) {
		s.converge()
		limits = fixed
		require.EqualValues(s.t, 1024, restart(s), "an upgrade")
		require.EqualValues(s.t, 1024, restart(s), "a restart after the upgrade")
		quota = 2048 * MiB
		require.EqualValues(s.t, 192, restart(s), "a new size")
		require.EqualValues(s.t, 192, restart(s), "a restart with that size")
		limits = &Sizing{MemoryBytes: 8192 * MiB, Quota: QuotaFixed}
		require.EqualValues(s.t, 2048, restart(s), "more memory")
		limits = &Sizing{MemoryBytes: 512 * MiB, Quota: QuotaAutomatic}
		require.EqualValues(s.t, 128, restart(s))
		limits = fixed
		require.EqualValues(s.t, 192, restart(s), "a fixed quota after an automatic one")
	})
	quota = 0
	runSim(t, 3, configure, func(s *sim) {
		time.Sleep(10 * time.Second)
		require.EqualValues(s.t, 192*MiB, s.leader().store.Stats().Quota(), "a new cluster without a quota")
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
