package raftnode

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/sizing"
	"trivet/store"
	"trivet/trivetpb"
)

func TestPlanCapacity(t *testing.T) {
	const MiB = 1 << 20
	type report = trivetpb.Resources
	large := &report{MemoryLimitBytes: 64 << 30, DiskSizeBytes: 1 << 40, DiskRoomBytes: 1 << 38}
	small, crowded, full := &report{MemoryLimitBytes: 512 * MiB}, &report{DiskRoomBytes: 50 * MiB}, &report{DiskRoomBytes: 1, DiskFull: true}
	compressed := &report{DiskSizeBytes: 1000 * MiB, DiskRoomBytes: 2200 * MiB}
	auto, fixed := Sizing{Quota: QuotaAutomatic}, Sizing{Quota: QuotaFixed}
	for name, c := range map[string]struct {
		cfg                  Sizing
		others               [2]*report
		data, quota, history uint64 // in MiB
		full                 bool
	}{
		"large machines":            {auto, [2]*report{large, large}, 0, 8192, 512, false},
		"one small member":          {auto, [2]*report{small, large}, 0, 8192, 24, false},
		"one outgrown member":       {auto, [2]*report{small, large}, 300, 8192, 512, false},
		"one crowded disk":          {fixed, [2]*report{crowded, large}, 0, 8192, 512, false},
		"the quorum's memory":       {auto, [2]*report{small, {DiskSizeBytes: 512 * MiB}}, 0, 96, 20, false},
		"the quorum's disk":         {auto, [2]*report{{MemoryLimitBytes: 256 * MiB}, {DiskSizeBytes: 512 * MiB}}, 0, 80, 8, false},
		"history goes first":        {auto, [2]*report{small, small}, 73, 96, 6, false},
		"an upgraded cluster":       {Sizing{}, [2]*report{small, small}, 150, 8192, 6, false},
		"explicit flags":            {Sizing{Quota: QuotaFixed, HistoryBytes: 99 * MiB}, [2]*report{small, small}, 0, 8192, 99, false},
		"little free space":         {fixed, [2]*report{crowded, crowded}, 0, 40, 10, false},
		"a crowded disk is needed":  {fixed, [2]*report{crowded, nil}, 0, 40, 10, false},
		"compressible data":         {fixed, [2]*report{compressed, compressed}, 2000, 2100, 12, false},
		"one full disk":             {fixed, [2]*report{full, large}, 0, 8192, 512, false},
		"a full disk in the quorum": {fixed, [2]*report{full, nil}, 0, 8192, 1, true},
	} {
		now := store.Stats{Bytes: c.data * MiB, Settings: store.Settings{QuotaBytes: sizing.MaxQuota}}
		voters := []voterResources{{"n1", large, true}, {"n2", c.others[0], true}, {"n3", c.others[1], true}}
		s := &now.Settings
		s.Capacity = planCapacity(c.cfg, now, voters)
		require.Equal(t, fmt.Sprint(c.quota, c.history, c.full), fmt.Sprint(s.Quota()/MiB, s.HistoryLimit()/MiB, s.Capacity.DiskFull), name)
		require.Equal(t, s.Capacity, planCapacity(c.cfg, now, voters), "%s: the plan is stable", name)
	}
}

func TestSimQuotaFollowsAQuorum(t *testing.T) {
	memory := map[string]uint64{"n1": 1 << 30, "n2": 256 << 20, "n3": 512 << 20}
	runSim(t, 3, func(c *Config) { c.Sizing = &Sizing{MemoryBytes: memory[c.ID], Quota: QuotaAutomatic} }, func(s *sim) {
		quotaMiB := func() uint64 {
			time.Sleep(10 * time.Second)
			return s.leader().store.Stats().Settings.Quota() >> 20
		}
		require.EqualValues(s.t, 96, quotaMiB())
		s.crash("n3")
		s.crash("n1")
		s.crash("n2")
		s.start("n1")
		s.start("n2")
		require.EqualValues(s.t, 96, quotaMiB(), "an absent voter still counts")
		memory["n3"] = 2 << 30
		s.start("n3")
		require.EqualValues(s.t, 224, quotaMiB())
		index := s.leader().store.Index()
		quotaMiB()
		require.Equal(s.t, index, s.leader().store.Index(), "a steady cluster writes nothing")
	})
}

func TestSimFullDisksRefuseValuesBeforeTheLog(t *testing.T) {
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

		time.Sleep(3 * capacityEvery) // virtual
		require.Nil(s.t, simPut(n, "k", "w", time.Second), "a leader without Sizing lifts the limits of its predecessor")
	})
}

func TestSimADiskThatStaysWithoutFreeSpaceIsFull(t *testing.T) {
	runSim(t, 1, onFiles(t.TempDir(), LogStoreWAL, nil), func(s *sim) {
		n := s.leader()
		const size, ownFiles = 1 << 30, 3 * sizing.SegmentBytes
		n.checkDiskSpace(0, size, ownFiles)
		require.False(s.t, n.diskSpace.last().full, "it may yet free some of its files")
		n.checkDiskSpace(0, size, ownFiles)
		require.True(s.t, n.diskSpace.last().full)
		n.checkDiskSpace(size/2, size, size/2+ownFiles)
		require.False(s.t, n.diskSpace.last().full)
	})
}

func TestRetriesCountTowardTheDiskSpace(t *testing.T) {
	voters := []voterResources{{"n1", &trivetpb.Resources{DiskRoomBytes: 50 << 20}, true}}
	for retries, quota := range map[uint64]uint64{0: 40 << 20, 10 << 20: 30 << 20, 60 << 20: minLimitBytes} {
		require.Equal(t, quota, planCapacity(Sizing{}, store.Stats{Bytes: 2 * retries, RetryBytes: retries}, voters).QuotaBytes)
	}
}

func TestFullDisksDoNotRetainDeletedValues(t *testing.T) {
	history := func(obsolete uint64, full ...bool) uint64 {
		var voters []voterResources
		for _, f := range full {
			voters = append(voters, voterResources{"n", &trivetpb.Resources{DiskFull: f}, true})
		}
		return planCapacity(Sizing{}, store.Stats{ObsoleteBytes: obsolete}, voters).HistoryBytes
	}
	require.EqualValues(t, 1, history(50<<20, true, true, false))
	require.EqualValues(t, minLimitBytes, history(0, true, true, false))
	require.EqualValues(t, store.MaxHistoryBytes, history(50<<20, true, false, false))
}

func TestFullDisksKeepAShortHistoryOfOverwrites(t *testing.T) {
	voters := []voterResources{{"full", &trivetpb.Resources{DiskFull: true}, false}, {"healthy", &trivetpb.Resources{}, true}, {id: "restarting"}}
	c := planCapacity(Sizing{}, store.Stats{HistoryBytes: 20 << 20, ObsoleteBytes: 20 << 20}, voters)
	require.EqualValues(t, minLimitBytes, c.HistoryBytes, "watches cannot resume without a history")
}
