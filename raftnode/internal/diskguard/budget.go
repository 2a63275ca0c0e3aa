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
	// state is what a snapshot would contain. latest is the size of the latest one, and partial of those being written.
	state, latest, partial uint64
	sample                 sample
	// freeing is set while removed files are still returning their space.
	freeing bool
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

// Budget is what follows from a measurement. A size of 0 is unknown.
type Budget struct {
	// Low means that the margin is reached, and Full that not even a snapshot would restore it.
	Low, Full            bool
	FreeBytes, SizeBytes uint64
	// SnapshotBytes is the estimated size of the next snapshot.
	SnapshotBytes uint64
	// RoomBytes is the largest state, with its history, that can be snapshotted. The quota follows from it.
	RoomBytes uint64
	// RestoreBytes is the space that a restore can use.
	RestoreBytes uint64
	// retry is set if a snapshot may end the shortage. Refused writes would never trigger one.
	retry bool
}

// plan returns the budget for a measurement. was is the previous result.
func plan(m measurement, was Budget) Budget {
	b := Budget{FreeBytes: m.free, SizeBytes: m.size}
	if m.size < sizing.MinDisk {
		return b
	}
	next, usable := m.sample.estimate(m.state), m.free+m.partial
	b.SnapshotBytes = next
	b.RoomBytes = max(1, minus(m.available, sizing.LogReserve)/2+minus(m.state, next))
	b.RestoreBytes = max(1, minus(m.available, m.latest))
	// A snapshot that replaces a smaller one leaves less space for its successor.
	b.Low = usable < next+next/8+minus(next, m.latest)+sizing.SegmentBytes+slackBytes
	exhausted := was.FreeBytes < slackBytes && usable < slackBytes && was.Low && !m.freeing
	b.Full = m.available < m.latest+next+2*sizing.SegmentBytes || exhausted ||
		m.sample.overflowed && usable < next // the log, however long, cannot be compacted
	// What was deleted may have been the incompressible part, which only another attempt can show.
	deleted := minus(m.sample.state, m.state)
	mayFit := deleted >= CheckBytes && usable+deleted >= m.sample.file
	b.retry = m.sample.overflowed && (was.Full && !b.Full || b.Full && mayFit) ||
		b.Full && m.available >= 2*next+2*sizing.SegmentBytes && m.free > next
	return b
}

// minus returns a-b, or 0 if b is larger.
func minus(a, b uint64) uint64 { return a - min(a, b) }
