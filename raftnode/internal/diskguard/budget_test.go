package diskguard

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/internal/sizing"
)

func TestPlanDerivesDiskStateAndSizeLimitsFromDiskUsage(t *testing.T) {
	// Sizes are in MiB. The member's files are its log, its latest snapshot and optional ones.
	type disk struct{ size, free, log, latest, optional, partial, state, sampled uint64 }
	type sizes struct{ log, backlog, snapshot, room, restore uint64 }
	for name, c := range map[string]struct {
		disk       disk
		overflowed bool
		state      State
		want       sizes
	}{
		"unknown":      {disk{}, false, Unmanaged, sizes{}},
		"too small":    {disk{size: 200, free: 100, log: 64}, false, Unmanaged, sizes{backlog: 25}},
		"empty":        {disk{size: 4240, free: 4176, log: 64}, false, Ample, sizes{1024, 1024, 0, 2024, 4240}},
		"shared":       {disk{size: 5000, free: 240, log: 64}, false, Ample, sizes{40, 40, 0, 56, 304}},
		"a long log":   {disk{size: 5000, free: 112, log: 192}, false, Ample, sizes{40, 28, 0, 56, 176}},
		"spare files":  {disk{size: 5000, free: 112, log: 64, optional: 128}, false, Ample, sizes{40, 28, 0, 56, 304}},
		"compressible": {disk{size: 1000, free: 856, log: 64, latest: 80, state: 800, sampled: 800}, false, Ample, sizes{171, 171, 80, 1124, 920}},
		"growing":      {disk{size: 1000, free: 856, log: 64, latest: 80, state: 880, sampled: 800}, false, Ample, sizes{129, 129, 160, 1124, 920}},
		"just enough":  {disk{size: 1000, free: 170, log: 256, latest: 80, state: 80, sampled: 80}, false, Ample, sizes{48, 42, 80, 157, 234}},
		"just too few": {disk{size: 1000, free: 169, log: 256, latest: 80, state: 80, sampled: 80}, false, Low, sizes{16, 0, 80, 156, 233}},
		"half written": {disk{size: 1000, free: 130, partial: 40, log: 256, latest: 80, state: 80, sampled: 80}, false, Ample, sizes{48, 32, 80, 157, 234}},
		"last chance":  {disk{size: 1000, free: 144, log: 64, latest: 80, state: 80, sampled: 80}, false, Low, sizes{16, 0, 80, 48, 208}},
		"no room":      {disk{size: 1000, free: 143, log: 64, latest: 80, state: 80, sampled: 80}, false, Full, sizes{16, 0, 80, 47, 207}},
		"not tried":    {disk{size: 1000, free: 70, log: 256, latest: 80, state: 80, sampled: 80}, false, Low, sizes{16, 0, 80, 107, 134}},
		"failed":       {disk{size: 1000, free: 70, log: 256, latest: 80, state: 80, sampled: 80}, true, Full, sizes{16, 0, 80, 107, 134}},
	} {
		d := c.disk
		b := plan(measurement{
			size: d.size * MiB, free: d.free * MiB, available: (d.free + d.log + d.latest + d.optional + d.partial) * MiB,
			log: d.log * MiB, latest: d.latest * MiB, partial: d.partial * MiB, state: d.state * MiB,
			sample: sample{d.sampled * MiB, d.latest * MiB, c.overflowed},
		}, Budget{})
		assert.Equal(t, c.state, b.State, name)
		assert.Equal(t, c.want, sizes{b.LogBytes / MiB, b.BacklogBytes / MiB, b.SnapshotBytes / MiB, b.RoomBytes / MiB, b.RestoreBytes / MiB}, name)
	}
}

// The budget imposes no limit on a disk of the documented size, even with a full store that does not compress.
func TestDiskOfTheRecommendedSizeImposesNoLimit(t *testing.T) {
	for quota := uint64(64 * MiB); quota <= sizing.MaxQuota; quota += 16 * MiB {
		size, state := sizing.DiskFor(quota), quota+sizing.History(quota, quota, quota)
		threshold := sizing.SnapshotBytes(DefaultLogBytes, 0, size)
		log := (threshold*5/4/sizing.SegmentBytes + 2) * sizing.SegmentBytes
		b := plan(measurement{
			size: size, available: size, free: size - log - state, log: log, state: state, latest: state, sample: sample{state: state, file: state},
		}, Budget{})
		_, restore := sizing.RestoreNeeds(state, quota)
		require.Equal(t, Ample, b.State, quota)
		require.GreaterOrEqual(t, b.LogBytes, threshold, quota)
		require.GreaterOrEqual(t, b.RoomBytes, state, quota)
		require.GreaterOrEqual(t, b.RestoreBytes, restore, quota)
	}
}

// A restore that passes its check has space for the old log and snapshot, the upload, and its own snapshot.
func TestRestoreThatPassesItsCheckFitsOnTheDisk(t *testing.T) {
	random, admitted := rand.New(rand.NewPCG(1, 2)), 0
	for range 10_000 {
		free, latest, file := random.Uint64N(1000*MiB), random.Uint64N(300*MiB), 1+random.Uint64N(300*MiB)
		log := (1 + random.Uint64N(6)) * sizing.SegmentBytes
		b := plan(measurement{size: 1 << 40, free: free, available: free + log + latest, log: log, latest: latest}, Budget{})
		if _, needs := sizing.RestoreNeeds(file, file); needs <= b.RestoreBytes {
			admitted++
			segments := (file + sizing.SegmentBytes - 1) / sizing.SegmentBytes
			require.LessOrEqual(t, segments*sizing.SegmentBytes+file, free)
		}
	}
	require.Greater(t, admitted, 1000)
}
