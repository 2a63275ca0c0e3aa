package diskguard

import "trivet/internal/sizing"

const (
	// CheckBytes is how much may be written between two measurements of the free disk space.
	CheckBytes = 4 << 20
	// slackBytes is a margin for the data that is written before a measurement takes effect.
	slackBytes = 16 << 20
)

// measurement holds the inputs from which plan computes a Budget. Sizes are in bytes.
type measurement struct {
	free, size uint64
	// available is the space that the member could use: the free space plus its own log, snapshots and spool.
	available uint64
	// log is the size of the log, without its spare files.
	log uint64
	// state is the uncompressed size of what a snapshot would contain. latest is the file size of the latest
	// snapshot, and partial the bytes written so far to unfinished ones.
	state, latest, partial uint64
	sample                 sample
	// freeing is set while removed files are still returning their space.
	freeing   bool
	unmanaged bool
	// unloadable is set while snapshots fail verification.
	unloadable bool
}

// sample records how well the state compressed in the latest snapshot, or in a later attempt that ran out of
// space (overflowed).
type sample struct {
	state, file uint64 // sizes before and after compression
	overflowed  bool
}

// estimate returns the expected file size of a snapshot of a state of the given size. It assumes that data
// added since the sample is incompressible.
func (s sample) estimate(state uint64) uint64 {
	if state >= s.state {
		return s.file + state - s.state
	}
	return uint64(float64(s.file) * float64(state) / float64(s.state))
}

// State classifies how much space a disk has left. The measures taken in one state also apply in all higher
// states.
type State int

const (
	// Unmanaged means that no budget applies: the disk's size is unknown or below sizing.MinDisk, or
	// Config.Managed is not set.
	Unmanaged State = iota
	// Ample means that there is space for the next snapshot and log segment.
	Ample
	// Low means that the next snapshot and log segment may fit only after a compaction. Optional files are
	// removed, the log is kept as short as possible, and writes are throttled during snapshots.
	Low
	// Full means that the next snapshot and log segment would not fit even after a compaction. A disk is also
	// Full if it stays almost out of free space, or if it is short of space and no snapshot can succeed.
	Full
)

// Budget is a disk's State and the size limits that follow from it. If the State is Unmanaged, LogBytes and the
// fields after it are zero.
type Budget struct {
	State                State
	FreeBytes, SizeBytes uint64
	// BacklogBytes is how large the log may grow for a lagging follower, or while a snapshot is deferred or
	// late.
	BacklogBytes uint64
	// LogBytes is the maximum size of the log between two snapshots.
	LogBytes uint64
	// SnapshotBytes is the estimated size of the next snapshot.
	SnapshotBytes uint64
	// RoomBytes is the size of the largest state, with its history, whose snapshots fit on the disk. The quota
	// is derived from it.
	RoomBytes uint64
	// RestoreBytes is the space for a restore, to be compared with sizing.RestoreNeeds.
	RestoreBytes uint64
	// retry is set if taking a snapshot now may end the shortage. The log would not trigger that snapshot,
	// because writes are being refused.
	retry bool
}

// plan returns the budget for a measurement. was is the previous budget.
func plan(m measurement, was Budget) Budget {
	b := Budget{FreeBytes: m.free, SizeBytes: m.size, BacklogBytes: m.free / 4}
	if m.unmanaged || m.size < sizing.MinDisk {
		return b
	}
	next, usable := m.sample.estimate(m.state), m.free+m.partial
	b.SnapshotBytes = next
	b.RoomBytes = max(1, minus(m.available, sizing.LogReserve)/2+minus(m.state, next))
	// The log is not compacted while a backup is uploaded, so its space is unavailable, except for the one
	// segment that sizing.RestoreNeeds already counts.
	b.RestoreBytes = max(1, minus(m.available, m.latest+minus(m.log, sizing.SegmentBytes)))

	// If the next snapshot is larger than the latest, the difference is needed again, so that the snapshot
	// after it still fits.
	needs := next + next/8 + minus(next, m.latest) + sizing.SegmentBytes + slackBytes
	exhausted := was.State >= Low && was.FreeBytes < slackBytes && usable < slackBytes && !m.freeing
	stuck := m.sample.overflowed && usable < next || m.unloadable && usable < needs // no snapshot can succeed, so the log cannot be compacted
	switch {
	case m.available < m.latest+next+2*sizing.SegmentBytes || exhausted || stuck:
		b.State = Full
	case usable < needs:
		b.State = Low
	default:
		b.State = Ample
	}

	// The log gets a quarter of the spare space. The rest is for trailing entries, writes during the snapshot,
	// and a larger snapshot from the leader.
	share := minus(m.available, m.latest+needs+sizing.SegmentBytes) / 4
	if b.State >= Low {
		share = 0
	}
	b.LogBytes, b.BacklogBytes = max(share, slackBytes), min(share, b.BacklogBytes)

	// The data deleted since an attempt ran out of space may have been the incompressible part, which only
	// another attempt can show.
	full, deleted := b.State == Full, minus(m.sample.state, m.state)
	mayFit := deleted >= CheckBytes && usable+deleted >= m.sample.file
	b.retry = m.sample.overflowed && (was.State == Full && !full || full && mayFit) ||
		full && !m.unloadable && m.available >= 2*next+2*sizing.SegmentBytes && m.free > next
	return b
}

// minus returns a-b, or 0 if b is larger.
func minus(a, b uint64) uint64 { return a - min(a, b) }
