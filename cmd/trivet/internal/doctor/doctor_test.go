package doctor

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/sizing"
)

func TestFsyncCheckRatesLatencyAndLeavesNoFile(t *testing.T) {
	dir := t.TempDir()
	f := Syncs(dir)
	require.NotEqual(t, Problem, f.Level, f.Found)
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left, "the folder may be that of a member")
	require.Equal(t, Problem, Syncs(filepath.Join(dir, "none", "none")).Level)
	require.Contains(t, Syncs(filepath.Join(dir, "new")).Found, "measured in "+dir+",", "where it is to be")

	require.Equal(t, OK, judgeSyncs("", time.Millisecond, 9*time.Millisecond, 1).Level)
	require.Contains(t, judgeSyncs("", time.Millisecond, 11*time.Millisecond, 1).Remedy, "faster disk")
	require.Contains(t, judgeSyncs("", 5*time.Microsecond, time.Millisecond, 1).Remedy, "honors fsync")
}

func TestDiskSpaceCheckWarnsIfDataOrLogCannotFit(t *testing.T) {
	dir := t.TempDir()
	for _, f := range Space(dir, 1, 0) {
		require.Equal(t, OK, f.Level, f.Found)
	}
	require.Equal(t, Warning, Space(dir, 0, 1<<60)[0].Level, "no disk has room for such a log")
	require.Equal(t, Warning, Space(dir, 1<<58, 0)[0].Level, "or for such data")
}

func TestCapacityCheckWarnsNearTheQuotaMemoryOrDiskLimit(t *testing.T) {
	const memory, disk = 512 << 20, 10 << 30
	require.Equal(t, OK, Capacity(Data{70 << 20, sizing.UnknownReserve}, 96<<20, memory, disk).Level)
	require.Equal(t, Warning, Capacity(Data{80 << 20, sizing.UnknownReserve}, 96<<20, memory, disk).Level)
	require.Contains(t, Capacity(Data{70 << 20, sizing.UnknownReserve}, 8<<30, memory, disk).Found, "--quota auto")
	require.Equal(t, Warning, Capacity(Data{80 << 20, sizing.UnknownReserve}, 8<<30, memory, disk).Level, "a fixed quota hides nothing")
	require.Equal(t, Warning, Capacity(Data{70 << 20, sizing.UnknownReserve}, 0, 0, 512<<20).Level)
	require.Equal(t, OK, Capacity(Data{100 << 20, 0}, 8<<30, memory, 0).Level)
	require.Equal(t, Warning, Capacity(Data{100 << 20, 30 << 20}, 8<<30, memory, 0).Level)
}

func TestAQuotaIsExcessiveOnlyIfAQuorumLacksTheMemory(t *testing.T) {
	const small, large, unknown = 512 << 20, 32 << 30, 0
	for _, quota := range []uint64{0, 193 << 20} {
		require.Equal(t, Warning, ExcessQuota(quota, []uint64{small, large, small})[0].Level)
		require.Len(t, ExcessQuota(quota, []uint64{small, large, small, large}), 1)
		require.Empty(t, ExcessQuota(quota, []uint64{small, unknown, unknown}))
	}
	require.Empty(t, ExcessQuota(192<<20, []uint64{small}))
	require.Empty(t, ExcessQuota(8<<30, []uint64{small, large, large}))
}
