package capacity

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/sizing"
	"trivet/internal/trivetpb"
	"trivet/store"
)

func newRestoreRoom(now store.Stats, self voterResources, voters []voterResources) RestoreRoom {
	return RestoreRoom{self, voters, now, now.Bytes + now.ReservedBytes}
}

// alone returns the room of a single member at the newest level.
func alone(memory uint64, now store.Stats) RestoreRoom {
	self := voterResources{"n1", &trivetpb.Resources{MemoryLimitBytes: memory, MemoryMaxBytes: memory}, true}
	now.Settings.Level = store.Level
	return newRestoreRoom(now, self, []voterResources{self})
}

func TestRestoreOnAnEmptyMemberNeedsThePredictedMemory(t *testing.T) {
	for heap := uint64(256 << 20); heap <= sizing.MaxQuota; heap *= 2 {
		for file := 2 * heap; file > 1<<20; file /= 3 {
			printed, _ := sizing.RestoreNeeds(file, heap)
			require.NotNil(t, alone(printed-1, store.Stats{}).Check(file, heap))
			for memory := printed; memory < 4*printed; memory += printed / 50 {
				require.Nil(t, alone(memory, store.Stats{}).Check(file, heap))
			}
		}
	}
}

// A queue per job reserves three times its live data.
func TestFullStoreCanRestoreItsOwnBackupWithAnyMemoryReserve(t *testing.T) {
	for memory := uint64(256 << 20); memory <= 16<<30; memory *= 2 {
		base := sizing.BaseCapacity(memory, 0)
		for reserved := uint64(0); reserved <= 3*base; reserved += base / 4 {
			data := sizing.Capacity(memory, 0, reserved)
			room := alone(memory, store.Stats{Bytes: data, ReservedBytes: reserved, ObsoleteBytes: base / 4})
			require.Nil(t, room.Check(data, data+reserved))
			require.NotNil(t, room.Check(data, memory))
		}
	}
}

func TestRestoreNeedsEnoughMemoryAndDiskOnTheLocalMemberAndAQuorum(t *testing.T) {
	const MiB = 1 << 20
	type report = trivetpb.Resources
	enough, small, crowded := &report{MemoryMaxBytes: 512 * MiB, DiskSpareBytes: 400 * MiB}, &report{MemoryMaxBytes: 256 * MiB}, &report{DiskSpareBytes: 300 * MiB}
	check := func(self, second, third *report) string {
		voters := []voterResources{{"n1", self, true}, {"n2", second, true}, {"n3", third, true}}
		return newRestoreRoom(store.Stats{Bytes: 50 * MiB}, voters[0], voters).Check(100*MiB, 200*MiB).GetDetail()
	}
	require.Empty(t, check(enough, small, enough))
	require.Empty(t, check(enough, nil, nil), "a slow response refuses nothing")
	require.Equal(t, "the restore needs 414 MiB of memory (50 MiB of it for the current data) and 328 MiB of free disk space, but member n3 has 300 MiB of free disk space",
		check(enough, small, crowded))
	require.Contains(t, check(enough, small, nil), "member n2 has 256 MiB of memory")
	require.Contains(t, check(small, enough, enough), "restore through a larger member")
	soft := &report{MemoryLimitBytes: 256 * MiB, MemoryMaxBytes: 512 * MiB}
	require.Empty(t, check(soft, soft, soft), "a soft limit refuses nothing")
}

// This case ran a real member out of memory: its 4,100-byte values took 4,864 bytes each.
func TestRestoreIsRefusedIfItFitsOnlyWithoutRuntimeOverhead(t *testing.T) {
	self := voterResources{"n1", &trivetpb.Resources{MemoryMaxBytes: 2 << 30}, true}
	require.NotNil(t, newRestoreRoom(store.Stats{Bytes: 639 << 20}, self, []voterResources{self}).Check(624<<20, 639<<20))
}

func TestAFullIncompressibleStoreCanRestoreItsOwnBackup(t *testing.T) {
	for quota := uint64(16 << 20); quota <= sizing.MaxQuota; quota *= 2 {
		history := sizing.History(quota, quota, 0)
		file := quota + history
		fits := func(factor uint64) bool {
			memory := 128<<20 + factor*quota
			self := voterResources{"n1", &trivetpb.Resources{MemoryLimitBytes: memory, MemoryMaxBytes: memory, DiskSpareBytes: sizing.DiskFor(quota) - file}, true}
			now := store.Stats{Bytes: quota, HistoryBytes: history, Settings: store.Settings{Level: store.Level}}
			return newRestoreRoom(now, self, []voterResources{self}).Check(file, quota) == nil
		}
		require.True(t, fits(2))
		if quota >= 1<<30 {
			require.False(t, fits(1))
		}
	}
}
