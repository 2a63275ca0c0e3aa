package raftnode

import (
	"path/filepath"
	"slices"
	"sync"
	"time"

	"trivet/internal/sizing"
	"trivet/raftnode/internal/disk"
)

// A member can only discard its log after a snapshot, and the previous snapshot only after the next
// is complete. So it must always have space for one more snapshot and one more log file. When that
// margin is reached, it deletes optional files and takes a snapshot early. It also reports how large
// a state would fit, from which the leader derives the quota (capacity.go).

const (
	// Free space is checked every capacityEvery, and after every diskCheckBytes of log.
	diskCheckBytes = 4 << 20
	// diskSlack is for what is written between two checks.
	diskSlack = 16 << 20
)

// diskReading is the result of a check.
type diskReading struct {
	free, size uint64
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
	// saved is the size of the state and its history in the latest snapshot, before compression.
	saved uint64
}

func (d *diskSpace) last() diskReading {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.reading
}

func (d *diskSpace) setSaved(stateBytes uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.saved = stateBytes
}

// nextSnapshot estimates the size of a state's snapshot from that of the latest one. It assumes that
// growth is incompressible.
func (d *diskSpace) nextSnapshot(state, latest uint64) uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	if state >= d.saved {
		return latest + state - d.saved
	}
	return uint64(float64(latest) * float64(state) / float64(d.saved))
}

// retainedBytes returns the size of what a snapshot would contain.
func (n *Node) retainedBytes() uint64 {
	s := n.store.Stats()
	return s.Bytes + s.HistoryBytes + s.AnswerBytes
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
	tick := time.NewTicker(capacityEvery)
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
	r := diskReading{free: free, size: size}
	if size >= sizing.MinDisk {
		state, latest := n.retainedBytes(), uint64(n.snaps.bytes.Load())
		next := n.diskSpace.nextSnapshot(state, latest)
		compression := state - min(state, next)
		r.room = max(1, (available-min(available, sizing.LogReserve))/2+compression)
		r.spare = max(1, available-min(available, latest))
		r.full = available < latest+next+2*sizing.SegmentBytes ||
			free < diskSlack && n.diskSpace.last().low // nothing more could be freed
		r.low = free+uint64(n.snaps.partial.Load()) < next+next/8+sizing.SegmentBytes+diskSlack
		if r.full && available >= 2*next+2*sizing.SegmentBytes && free > next {
			// Keys were deleted. Their space returns with a snapshot, which refused writes would never trigger.
			n.snapshots.dueAfter(1)
		}
	}
	if r.full && !n.diskSpace.last().full {
		n.log.Error("the disk has no space for the next snapshot; free some, or this member will stop", "free_bytes", free)
	}
	n.diskSpace.mu.Lock()
	n.diskSpace.reading = r
	n.diskSpace.mu.Unlock()
	if !r.low {
		return
	}
	for _, release := range n.storage.releaseSpace {
		if err := release(); err != nil {
			n.log.Warn("cannot free disk space", "error", err)
		}
	}
	if n.store.UploadBytes() == 0 { // or the snapshot would contain the upload
		n.snapshots.dueAfter(diskSlack)
	}
}
