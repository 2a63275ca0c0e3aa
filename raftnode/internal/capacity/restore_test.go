package capacity

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/sizing"
	"trivet/store"
	"trivet/trivetpb"
)

func TestARestoreMustFitThisMemberAndAQuorum(t *testing.T) {
	const MiB = 1 << 20
	type report = trivetpb.Resources
	enough, small, crowded := &report{MemoryMaxBytes: 512 * MiB, DiskSpareBytes: 400 * MiB}, &report{MemoryMaxBytes: 256 * MiB}, &report{DiskSpareBytes: 300 * MiB}
	check := func(self, second, third *report) string {
		voters := []voterResources{{"n1", self, true}, {"n2", second, true}, {"n3", third, true}}
		return newRestoreRoom(store.Stats{Bytes: 50 * MiB}, voters[0], voters).Check(100*MiB, 200*MiB).GetDetail()
	}
	require.Empty(t, check(enough, small, enough))
	require.Empty(t, check(enough, nil, nil), "a slow response refuses nothing")
	require.Equal(t, "the restore needs 420 MiB of memory (62 MiB of it for the current data) and 328 MiB of free disk space, but member n3 has 300 MiB of free disk space",
		check(enough, small, crowded))
	require.Contains(t, check(enough, small, nil), "member n2 has 256 MiB of memory")
	require.Contains(t, check(small, enough, enough), "restore through a larger member")
	soft := &report{MemoryLimitBytes: 256 * MiB, MemoryMaxBytes: 512 * MiB}
	require.Empty(t, check(soft, soft, soft), "a soft limit refuses nothing")
}

// This ran a real member out of memory, whose 4,100-byte values took 4,864 bytes each.
func TestARestoreAllowsForRoundingInBothStates(t *testing.T) {
	self := voterResources{"n1", &trivetpb.Resources{MemoryMaxBytes: 2 << 30}, true}
	require.NotNil(t, newRestoreRoom(store.Stats{Bytes: 639 << 20}, self, []voterResources{self}).Check(624<<20, 639<<20))
}

func TestAFullIncompressibleStoreRestoresOverItself(t *testing.T) {
	for quota := uint64(16 << 20); quota <= sizing.MaxQuota; quota *= 2 {
		history := sizing.History(quota, quota, 0)
		file := quota + history
		fits := func(level, factor uint64) bool {
			memory := 128<<20 + factor*quota
			self := voterResources{"n1", &trivetpb.Resources{MemoryLimitBytes: memory, MemoryMaxBytes: memory, DiskSpareBytes: sizing.DiskFor(quota) - file}, true}
			now := store.Stats{Bytes: quota, HistoryBytes: history, Settings: store.Settings{Level: level}}
			return newRestoreRoom(now, self, []voterResources{self}).Check(file, quota) == nil
		}
		require.True(t, fits(store.LevelOneState-1, 4))
		require.True(t, fits(store.LevelOneState, 2))
		if quota >= 256<<20 {
			require.False(t, fits(store.LevelOneState-1, 2), "some member may hold both states and the file")
			require.False(t, fits(store.LevelOneState, 1))
		}
	}
}
