package diskguard

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"trivet/internal/sizing"
)

// The periodic check (guard.go) can come too late, so the log and snapshots also reclaim space
// right before they use it. In order of priority, space goes to:
//
//  1. The next log segment, without which the member stops.
//  2. The spool of a staged backup, which may not fit in memory. It gives way to the leader's snapshot.
//  3. The snapshot being written, without which the log cannot be compacted.
//  4. A superseded snapshot that is still being sent to a follower.
//  5. The previous snapshot and spare log files.

const reclaimPoll = 10 * time.Millisecond

// ErrLogNeedsSpace aborts a snapshot whose disk space the log needs (see Guard.Rescuing).
var ErrLogNeedsSpace = fmt.Errorf("the log needs the space: %w", syscall.ENOSPC)

// removeOptionalFiles starts to free the space of the files that the member can do without.
func (g *Guard) removeOptionalFiles() {
	var err error
	if w := g.cfg.WAL; w != nil {
		err = w.RemoveSpares()
	}
	if d := g.cfg.SnapshotDir; d != nil {
		err = errors.Join(err, d.RemovePrevious())
	}
	if err != nil {
		g.cfg.Log.Warn("cannot free disk space", "error", err)
	}
}

// freeingSpace reports whether removed files are still returning their space.
func (g *Guard) freeingSpace() bool {
	w, d := g.cfg.WAL, g.cfg.SnapshotDir
	return w != nil && w.Freeing() || d != nil && d.Freeing()
}

// reclaim tries to make need() bytes free, and reports whether they are. It removes optional files, and waits
// up to patience for their space. If afterSnapshot is set, it also waits for a snapshot in progress, which
// frees either its predecessor or its own space.
func (g *Guard) reclaim(need func() uint64, afterSnapshot bool, patience time.Duration) bool {
	enough := func() bool {
		free, size := g.space()
		return size == 0 || free >= need()
	}
	for deadline := time.Now().Add(patience); !enough(); time.Sleep(reclaimPoll) {
		writing := afterSnapshot && g.member.Snapshots().Writing
		g.removeOptionalFiles()
		if !writing && !g.freeingSpace() || time.Now().After(deadline) || g.ctx.Err() != nil {
			return enough()
		}
	}
	return true
}

// segmentPatience returns how long the creation of a log segment waits for space. It is short because every
// write waits meanwhile, and the space may never come.
func (g *Guard) segmentPatience() time.Duration { return min(time.Second, g.cfg.Timeout/4) }

// prepareSegment tries to free space for a new log segment, in addition to what a snapshot in progress still
// needs. If the segment took that snapshot's space, no later snapshot would fit either.
func (g *Guard) prepareSegment() {
	g.reclaim(func() uint64 {
		if !g.member.Snapshots().Writing {
			return sizing.SegmentBytes
		}
		return sizing.SegmentBytes + CheckBytes + minus(g.Budget().SnapshotBytes, g.member.Snapshots().PartialBytes)
	}, true, g.segmentPatience())
}

// rescueSegment frees space after the creation of a log segment has failed. It sacrifices optional files,
// snapshots in progress or in transfer, and finally the spool.
func (g *Guard) rescueSegment(cause error) {
	g.noteQuota(cause, 0)
	g.rescuing.Store(true)
	defer g.rescuing.Store(false)
	// One round is not enough: a snapshot that completes meanwhile supersedes another, and an evicted
	// file keeps its space until a read in flight returns.
	deadline := time.Now().Add(g.cfg.Timeout)
	var retrying time.Time // when the first round ended; that round may wait long for a snapshot
	for round := range g.segmentPatience()/reclaimPoll + 1 {
		g.removeOptionalFiles()
		g.cfg.SnapshotDir.EvictReaders()
		if g.reclaim(func() uint64 { return sizing.SegmentBytes + CheckBytes }, true, time.Until(deadline)) || g.ctx.Err() != nil {
			return
		}
		g.evictSpool()
		if round == 0 {
			retrying = time.Now()
		} else if time.Since(retrying) > g.cfg.Timeout/4 {
			return // slow rounds must not add up to the log's timeout
		}
		time.Sleep(reclaimPoll)
	}
}

// PrepareWrites returns a function to call before each write of one snapshot. That function frees space for the
// write, and returns ErrLogNeedsSpace if the snapshot must be aborted.
func (g *Guard) PrepareWrites() func(bytes int) error {
	var size, prepared int64
	return func(bytes int) error {
		if size += int64(bytes); size > prepared {
			prepared = size + CheckBytes
			g.PrepareSnapshot(uint64(bytes) + 2*CheckBytes) // with a margin for buffered data and other writers
		}
		if g.Rescuing() {
			return ErrLogNeedsSpace
		}
		return nil
	}
}

// PrepareSnapshot frees space for the next bytes of a snapshot, taken here or sent by the leader.
func (g *Guard) PrepareSnapshot(bytes uint64) {
	if d := g.cfg.SnapshotDir; d != nil && !g.reclaim(func() uint64 { return bytes }, false, g.cfg.Timeout) {
		d.EvictReaders()
	}
}

// snapshotOverheadBytes is for a snapshot's directory, its meta.json and partly used blocks.
const snapshotOverheadBytes = 256 << 10

// PrepareTransfer frees space for the leader's snapshot, and returns an error if the snapshot still does not
// fit. A transfer that cannot succeed would only fill the disk.
func (g *Guard) PrepareTransfer(bytes uint64) error {
	need := func() uint64 { return bytes + CheckBytes }
	if g.PrepareSnapshot(need()); g.reclaim(need, true, g.cfg.Timeout) {
		return nil
	}
	least := bytes + snapshotOverheadBytes // the minimum, without the margin, which a lagging member may never be able to free
	free, _ := g.space()
	if free < least && free+g.spooledBytes() >= least { // the spool is obsolete: this member can now get past the upload only through the snapshot
		g.evictSpool()
		free, _ = g.space()
	}
	if free >= least {
		return nil
	}
	g.schedule.dueAfter(slackBytes) // a local snapshot may free enough of the log
	return fmt.Errorf("it needs %d MiB of disk space, and %d MiB are free: %w", need()>>20+1, free>>20, syscall.ENOSPC)
}

// Rescuing reports whether snapshots must fail, because the log needs their space.
func (g *Guard) Rescuing() bool { return g.rescuing.Load() }
