package diskguard

import "trivet/internal/sizing"

const (
	// CheckBytes is how much may be written between two measurements.
	CheckBytes = 4 << 20
	// slackBytes is for what is written until a measurement takes effect.
	slackBytes = 16 << 20
)

// measurement is all that a budget depends on, in bytes.
type measurement struct {
	free, size uint64
	// available is the free space plus the member's log and snapshots.
	available uint64
	// log is the size of the log, without its spare files.
	log uint64
	// state is what a snapshot would contain. latest is the size of the latest one, and partial of those being written.
	state, latest, partial uint64
	sample                 sample
	// freeing is set while removed files are still returning their space.
	freeing   bool
	unmanaged bool
	// unloadable is set while snapshots fail verification.
	unloadable bool
}

// sample describes the latest snapshot, or a later attempt that ran out of space.
type sample struct {
	state, file uint64 // sizes before and after compression
	overflowed  bool
}

// estimate returns the size of a state's snapshot. It assumes that growth is incompressible.
func (s sample) estimate(state uint64) uint64 {
	if state >= s.state {
		return s.file + state - s.state
	}
	return uint64(float64(s.file) * float64(state) / float64(s.state))
}

// State is how much space a disk has left. Later states include the reactions of earlier ones.
type State int

const (
	// Unmanaged is a disk that is unknown, below sizing.MinDisk, or of a member without Config.Managed.
	Unmanaged State = iota
	// Ample has space for the next snapshot and log segment.
	Ample
	// Low barely has. Optional files are removed, the log is as short as possible, and writes wait for snapshots.
	Low
	// Full would not have that space even after a compaction.
	Full
)

// Budget is a disk's state and the sizes that follow from it. If it is Unmanaged, the sizes from LogBytes on are 0.
type Budget struct {
	State                State
	FreeBytes, SizeBytes uint64
	// BacklogBytes is how long the log may grow for a follower, or while a snapshot is deferred or late.
	BacklogBytes uint64
	// LogBytes is the most log between two snapshots.
	LogBytes uint64
	// SnapshotBytes is the estimated size of the next snapshot.
	SnapshotBytes uint64
	// RoomBytes is the largest state, with its history, that can be snapshotted. The quota follows from it.
	RoomBytes uint64
	// RestoreBytes is the space for a restore, to be compared with sizing.RestoreNeeds.
	RestoreBytes uint64
	// retry is set if a snapshot may end the shortage. Refused writes would never trigger one.
	retry bool
}

// plan returns the budget for a measurement. was is the previous result.
func plan(m measurement, was Budget) Budget {
	b := Budget{FreeBytes: m.free, SizeBytes: m.size, BacklogBytes: m.free / 4}
	if m.unmanaged || m.size < sizing.MinDisk {
		return b
	}
	next, usable := m.sample.estimate(m.state), m.free+m.partial
	b.SnapshotBytes = next
	b.RoomBytes = max(1, minus(m.available, sizing.LogReserve)/2+minus(m.state, next))
	// The log is not compacted during an upload. RestoreNeeds covers one of its segments.
	b.RestoreBytes = max(1, minus(m.available, m.latest+minus(m.log, sizing.SegmentBytes)))

	// A snapshot that replaces a smaller one leaves less space for its successor.
	needs := next + next/8 + minus(next, m.latest) + sizing.SegmentBytes + slackBytes
	exhausted := was.State >= Low && was.FreeBytes < slackBytes && usable < slackBytes && !m.freeing
	stuck := m.sample.overflowed && usable < next || m.unloadable && usable < needs // the log, however long, cannot be compacted
	switch {
	case m.available < m.latest+next+2*sizing.SegmentBytes || exhausted || stuck:
		b.State = Full
	case usable < needs:
		b.State = Low
	default:
		b.State = Ample
	}

	// The rest is for trailing entries, writes during the snapshot, and a larger snapshot from the leader.
	share := minus(m.available, m.latest+needs+sizing.SegmentBytes) / 4
	if b.State >= Low {
		share = 0
	}
	b.LogBytes, b.BacklogBytes = max(share, slackBytes), min(share, b.BacklogBytes)

	// What was deleted may have been the incompressible part, which only another attempt can show.
	full, deleted := b.State == Full, minus(m.sample.state, m.state)
	mayFit := deleted >= CheckBytes && usable+deleted >= m.sample.file
	b.retry = m.sample.overflowed && (was.State == Full && !full || full && mayFit) ||
		full && !m.unloadable && m.available >= 2*next+2*sizing.SegmentBytes && m.free > next
	return b
}

// minus returns a-b, or 0 if b is larger.
func minus(a, b uint64) uint64 { return a - min(a, b) }
