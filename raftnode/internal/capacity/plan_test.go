package capacity

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/sizing"
	"trivet/internal/trivetpb"
	"trivet/store"
)

func TestPlannedQuotaAndHistoryFollowTheVotersResources(t *testing.T) {
	const MiB = 1 << 20
	type report = trivetpb.Resources
	large := &report{MemoryLimitBytes: 64 << 30, DiskSizeBytes: 1 << 40, DiskRoomBytes: 1 << 38}
	small, crowded, full := &report{MemoryLimitBytes: 512 * MiB}, &report{DiskRoomBytes: 50 * MiB}, &report{DiskRoomBytes: 1, DiskFull: true}
	compressed := &report{DiskSizeBytes: 1000 * MiB, DiskRoomBytes: 2200 * MiB}
	auto, fixed := Policy{Automatic: true}, Policy{}
	for name, c := range map[string]struct {
		cfg                  Policy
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
		"an upgraded cluster":       {Policy{Inherit: true}, [2]*report{small, small}, 150, 8192, 6, false},
		"explicit flags":            {Policy{HistoryBytes: 99 * MiB}, [2]*report{small, small}, 0, 8192, 99, false},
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

func TestTheMemoryKeepsLoweringANewFixedQuotaAfterTheDisksHaveLoweredItFurther(t *testing.T) {
	const MiB = 1 << 20
	for _, quota := range []uint64{0, sizing.MaxQuota} {
		now := store.Stats{Settings: store.Settings{QuotaBytes: quota}}
		plan := func(policy Policy, roomMiB uint64) uint64 {
			voters := []voterResources{{"n1", &trivetpb.Resources{MemoryLimitBytes: 512 * MiB, DiskRoomBytes: roomMiB * MiB}, true}}
			now.Settings.Capacity = planCapacity(policy, now, voters)
			require.Equal(t, now.Settings.Capacity, planCapacity(Policy{}, now, voters), "the next leader agrees")
			return now.Quota() / MiB
		}
		require.EqualValues(t, 40, plan(Policy{}, 50))
		require.EqualValues(t, 800, plan(Policy{}, 1000), "an earlier quota does not follow the memory")
		require.EqualValues(t, 192, plan(Policy{newQuota: true}, 1000))
		require.EqualValues(t, 40, plan(Policy{}, 50))
		require.EqualValues(t, 192, plan(Policy{}, 1000))
	}
}

func TestJobRetryBytesReduceTheDiskQuota(t *testing.T) {
	voters := []voterResources{{"n1", &trivetpb.Resources{DiskRoomBytes: 50 << 20}, true}}
	for retries, quota := range map[uint64]uint64{0: 40 << 20, 10 << 20: 30 << 20, 60 << 20: minLimitBytes} {
		require.Equal(t, quota, planCapacity(Policy{}, store.Stats{Bytes: 2 * retries, RetryBytes: retries}, voters).QuotaBytes)
	}
}

func TestHistoryLimitExcludesDeletedValuesIfAQuorumOfDisksIsFull(t *testing.T) {
	history := func(obsolete uint64, full ...bool) uint64 {
		var voters []voterResources
		for _, f := range full {
			voters = append(voters, voterResources{"n", &trivetpb.Resources{DiskFull: f}, true})
		}
		return planCapacity(Policy{}, store.Stats{ObsoleteBytes: obsolete}, voters).HistoryBytes
	}
	require.EqualValues(t, 1, history(50<<20, true, true, false))
	require.EqualValues(t, minLimitBytes, history(0, true, true, false))
	require.EqualValues(t, store.MaxHistoryBytes, history(50<<20, true, false, false))
}

func TestFullDisksKeepAShortHistoryOfOverwrites(t *testing.T) {
	voters := []voterResources{{"full", &trivetpb.Resources{DiskFull: true}, false}, {"healthy", &trivetpb.Resources{}, true}, {id: "restarting"}}
	c := planCapacity(Policy{}, store.Stats{HistoryBytes: 20 << 20, ObsoleteBytes: 20 << 20}, voters)
	require.EqualValues(t, minLimitBytes, c.HistoryBytes, "watches cannot resume without a history")
}

func TestHistoryShrinksDuringARestartOnlyIfAQuorumLacksSpace(t *testing.T) {
	const was = 100 << 20
	type report = trivetpb.Resources
	large, crowded, full := &report{DiskRoomBytes: 1 << 38}, &report{DiskRoomBytes: 50 << 20}, &report{DiskRoomBytes: 1, DiskFull: true}
	for name, c := range map[string]struct {
		first, second *report
		history       uint64
	}{
		"one is full":      {large, full, was},
		"one is crowded":   {large, crowded, was},
		"both are full":    {full, full, minLimitBytes},
		"both are crowded": {crowded, crowded, 10 << 20},
	} {
		now := store.Stats{Settings: store.Settings{Capacity: store.Capacity{HistoryBytes: was}}}
		voters := []voterResources{{"n1", c.first, true}, {"n2", c.second, true}, {id: "n3"}}
		want := planCapacity(Policy{}, now, voters)
		want.HistoryBytes = c.history
		require.Equal(t, want, planDuringRestart(Policy{}, now, voters), name)
	}
}

func TestAutomaticQuotaIs640MiBWith1536MiBOfMemory(t *testing.T) {
	now := store.Stats{Bytes: 585 << 20, Settings: store.Settings{QuotaBytes: sizing.MaxQuota, Level: store.Level}}
	voters := []voterResources{{"n1", &trivetpb.Resources{MemoryLimitBytes: 1536 << 20}, true}}
	require.EqualValues(t, 640<<20, plannedQuota(Policy{Automatic: true}, now, voters))
}
