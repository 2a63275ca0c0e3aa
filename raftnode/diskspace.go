package raftnode

import (
	"errors"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"trivet/internal/sizing"
	"trivet/raftnode/internal/capacity"
	"trivet/raftnode/internal/disk"
)

// A member can only discard its log after a snapshot, and the previous snapshot only after the next
// is complete. So it must always have space for one more snapshot and one more log file. When that
// margin is reached, it deletes optional files and takes a snapshot early. It also reports how large
// a state would fit, from which the leader derives the quota (package capacity).

const (
	// Free space is checked every capacity.Interval, and after every diskCheckBytes of log.
	diskCheckBytes = 4 << 20
	// diskSlack is for what is written between two checks.
	diskSlack = 16 << 20
)

// diskReading is the result of a check.
type diskReading struct {
	free, size uint64
	// next is the estimated size of the next snapshot; 0 if unknown.
	next uint64
	// room is the largest state, with its history, that can be snapshotted; 0 if unknown.
	room uint64
	// spare is the space that is free or can be freed, beside the latest snapshot; 0 if unknown.
	spare uint64
	// low means that the margin is reached, and full that not even a snapshot would restore it.
	low, full bool
}

type diskSpace struct {
	check chan struct{} // has room for one

	mu      sync.Mutex
	reading diskReading
	sample  snapshotSample
}

// snapshotSample describes the latest snapshot, or a later attempt that ran out of space.
type snapshotSample struct {
	state, file uint64 // sizes before and after compression
	overflowed  bool
}

// estimate returns the size of a state's snapshot. It assumes that growth is incompressible.
func (s snapshotSample) estimate(state uint64) uint64 {
	if state >= s.state {
		return s.file + state - s.state
	}
	return uint64(float64(s.file) * float64(state) / float64(s.state))
}

func (d *diskSpace) last() diskReading {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.reading
}

func (d *diskSpace) lastSample() snapshotSample {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.sample
}

// record notes the outcome of a snapshot.
func (d *diskSpace) record(state, written uint64, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case err == nil:
		d.sample = snapshotSample{state: state, file: written}
	case errors.Is(err, syscall.ENOSPC): // the data may have become less compressible
		d.sample = snapshotSample{state: state, file: max(d.sample.estimate(state), written+diskCheckBytes), overflowed: true}
	}
}

// retainedBytes returns the size of what a snapshot would contain.
func (n *Node) retainedBytes() uint64 {
	s := n.store.Stats()
	return s.Bytes + s.ObsoleteBytes + s.AnswerBytes
}

// reusableBytes returns the size of the log and the snapshots. The member cannot free other files in its
// data directory, such as an audit log.
func (n *Node) reusableBytes() uint64 {
	return disk.Usage(filepath.Join(n.cfg.DataDir, "raft")) + disk.Usage(filepath.Join(n.cfg.DataDir, "snapshots"))
}

// keepDiskSpace runs until the member stops.
func (n *Node) keepDiskSpace() {
	if n.cfg.Sizing == nil {
		return
	}
	tick := time.NewTicker(capacity.Interval)
	defer tick.Stop()
	// Deleted files return their space gradually, so the best of the recent samples counts.
	var available [3]uint64
	for samples, sample := 0, true; ; {
		free, size := n.space()
		if sample {
			available[samples%len(available)] = free + n.reusableBytes()
			samples++
		}
		n.checkDiskSpace(free, size, slices.Max(available[:]))
		select {
		case <-tick.C:
			sample = true
		case <-n.diskSpace.check:
			sample = false
		case <-n.ctx.Done():
			return
		}
	}
}

// checkDiskSpace records a reading and acts on it. available includes this member's own files.
func (n *Node) checkDiskSpace(free, size, available uint64) {
	was, r := n.diskSpace.last(), diskReading{free: free, size: size}
	if size >= sizing.MinDisk {
		state, latest, sample := n.retainedBytes(), uint64(n.snaps.bytes.Load()), n.diskSpace.lastSample()
		next, usable := sample.estimate(state), free+uint64(n.snaps.partial.Load())
		r.next = next
		compression := state - min(state, next)
		r.room = max(1, (available-min(available, sizing.LogReserve))/2+compression)
		r.spare = max(1, available-min(available, latest))
		// A snapshot that replaces a smaller one leaves less space for its successor.
		r.low = usable < next+next/8+next-min(next, latest)+sizing.SegmentBytes+diskSlack
		exhausted := was.free < diskSlack && usable < diskSlack && was.low && !n.freeingSpace()
		r.full = available < latest+next+2*sizing.SegmentBytes || exhausted ||
			sample.overflowed && usable < next // the log, however long, cannot be compacted
		// What was deleted may have been the incompressible part, which only another attempt can show.
		deleted := sample.state - min(sample.state, state)
		mayFit := deleted >= diskCheckBytes && usable+deleted >= sample.file
		retry := sample.overflowed && (was.full && !r.full || r.full && mayFit)
		if retry || r.full && available >= 2*next+2*sizing.SegmentBytes && free > next {
			// Space was freed or keys were deleted. The rest returns with a snapshot, which refused writes would never trigger.
			n.snapshots.dueAfter(1)
		}
	}
	if r.full && !was.full {
		n.log.Error("the disk has no space for the next snapshot; free some, or this member will stop", "free_bytes", free)
	}
	n.diskSpace.mu.Lock()
	n.diskSpace.reading = r
	n.diskSpace.mu.Unlock()
	if !r.low {
		return
	}
	n.removeOptionalFiles()
	if n.store.UploadBytes() == 0 { // or the snapshot would contain the upload
		n.snapshots.dueAfter(diskSlack)
	}
}
