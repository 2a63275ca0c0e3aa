package raftnode

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"trivet/internal/sizing"
)

// The periodic check (diskspace.go) can come too late, so the log and snapshots also reclaim space
// right before they use it. In order of priority, space goes to:
//
//  1. The next log segment, without which the member stops.
//  2. The snapshot being written, without which the log cannot be compacted.
//  3. A superseded snapshot that is still being sent to a follower.
//  4. The previous snapshot and spare log files.

const reclaimPoll = 10 * time.Millisecond

var errLogNeedsSpace = fmt.Errorf("the log needs the space: %w", syscall.ENOSPC)

// removeOptionalFiles starts to free the space of the files that the member can do without.
func (n *Node) removeOptionalFiles() {
	var err error
	if w := n.storage.wal; w != nil {
		err = w.RemoveSpares()
	}
	if d := n.storage.snapshotDir; d != nil {
		err = errors.Join(err, d.RemovePrevious())
	}
	if err != nil {
		n.log.Warn("cannot free disk space", "error", err)
	}
}

// freeingSpace reports whether removed files are still returning their space.
func (n *Node) freeingSpace() bool {
	s := n.storage
	return s.wal != nil && s.wal.Freeing() || s.snapshotDir != nil && s.snapshotDir.Freeing()
}

// reclaim removes optional files unless need bytes are free, and waits for their space. If
// afterSnapshot is set, it also waits for a snapshot in progress, which frees either its predecessor or
// its own space. It reports whether the bytes are free.
func (n *Node) reclaim(need func() uint64, afterSnapshot bool, patience time.Duration) bool {
	enough := func() bool {
		free, size := n.space()
		return size == 0 || free >= need()
	}
	for deadline := time.Now().Add(patience); !enough(); time.Sleep(reclaimPoll) {
		writing := afterSnapshot && n.WritesSnapshot()
		n.removeOptionalFiles()
		if !writing && !n.freeingSpace() || time.Now().After(deadline) || n.ctx.Err() != nil {
			return enough()
		}
	}
	return true
}

// segmentPatience is how long a new segment, and so every write, waits for space that may never come.
func (n *Node) segmentPatience() time.Duration { return min(time.Second, n.cfg.DiskTimeout/4) }

// prepareSegment tries to fit a new log segment beside the rest of a snapshot in progress. If the
// segment took that snapshot's space, no later one would fit either.
func (n *Node) prepareSegment() {
	n.reclaim(func() uint64 {
		if !n.WritesSnapshot() {
			return sizing.SegmentBytes
		}
		next := n.diskSpace.last().next
		return sizing.SegmentBytes + diskCheckBytes + next - min(next, uint64(n.snaps.partial.Load()))
	}, true, n.segmentPatience())
}

// rescueSegment gives up everything else for a log segment that did not fit.
func (n *Node) rescueSegment() {
	n.snaps.yield.Store(true)
	defer n.snaps.yield.Store(false)
	// One round is not enough: a snapshot that completes meanwhile supersedes another, and an evicted
	// file keeps its space until a read in flight returns.
	deadline := time.Now().Add(n.cfg.DiskTimeout)
	var retrying time.Time // since the first round, which may wait long for a snapshot
	for round := range n.segmentPatience()/reclaimPoll + 1 {
		n.removeOptionalFiles()
		n.storage.snapshotDir.EvictReaders()
		if n.reclaim(func() uint64 { return sizing.SegmentBytes + diskCheckBytes }, true, time.Until(deadline)) || n.ctx.Err() != nil {
			return
		}
		if round == 0 {
			retrying = time.Now()
		} else if time.Since(retrying) > n.cfg.DiskTimeout/4 {
			return // slow rounds must not add up to the log's timeout
		}
		time.Sleep(reclaimPoll)
	}
}

// prepareSnapshot frees space for the next bytes of a snapshot, taken here or sent by the leader.
func (n *Node) prepareSnapshot(bytes uint64) {
	if d := n.storage.snapshotDir; d != nil && !n.reclaim(func() uint64 { return bytes }, false, n.cfg.DiskTimeout) {
		d.EvictReaders()
	}
}
