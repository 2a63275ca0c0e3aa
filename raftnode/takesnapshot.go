package raftnode

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"trivet/internal/sizing"
	"trivet/raftnode/internal/diskguard"
)

// takeSnapshot takes a snapshot that package diskguard has found due.
func (n *Node) takeSnapshot() error {
	n.snapshotting <- struct{}{}
	defer func() { <-n.snapshotting }()
	n.reuseLogFiles()
	return n.countSnapshot(n.snapshot)
}

// countSnapshot calls take, and records its duration or its failure.
func (n *Node) countSnapshot(take func() error) error {
	start := time.Now()
	err := take()
	switch {
	case err == nil:
		n.counters.snapshots.took(start)
	case n.ctx.Err() == nil:
		n.counters.snapshotFailures.Add(1)
		n.log.Warn("cannot take a snapshot; will retry", "error", err)
	}
	return err
}

// snapshot takes a snapshot and compacts the log. It keeps up to a quarter of SnapshotBytes, so that a follower
// that was briefly down needs no snapshot.
func (n *Node) snapshot() error {
	budget := n.disk.Budget()
	trailing := n.logs.Trailing(int64(sizing.Least(uint64(n.cfg.SnapshotBytes), budget.LogBytes) / 4))
	switch {
	case budget.State < diskguard.Low:
	case n.storage.WAL != nil:
		trailing = min(trailing, n.storage.WAL.ActiveEntries())
	default:
		trailing = 0
	}
	trailing = max(1, trailing) // keep the last entry, which a continuous backup compares with its archive
	if err := n.reloadRaft(func(rc *raft.ReloadableConfig) { rc.TrailingLogs = trailing }); err != nil {
		return err
	}
	defer n.logs.Retain(n.neededByFollowers)()
	done := make(chan error, 1)
	defer n.disk.Writing(nil)
	f := n.raft.Snapshot()
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-n.raftStopped:
		return errStopped // the future may never complete
	}
}

// neededByFollowers returns the index of the oldest entry that a leader keeps for followers that are catching
// up, or 0. Without those entries, each snapshot taken during a snapshot transfer would force another transfer.
// A follower is ignored once its backlog exceeds about twice the sum of the snapshot size and SnapshotBytes:
// its link is slower than the write rate, so it would never catch up. The disk budget (BacklogBytes) may lower
// that limit.
func (n *Node) neededByFollowers() (oldest uint64) {
	most := 2*(n.snaps.Bytes()+n.cfg.SnapshotBytes) + 1<<20
	if b := n.disk.Budget(); b.SizeBytes > 0 {
		most = min(most, int64(b.BacklogBytes))
	}
	for _, index := range n.transport.Needed(n.leads()) {
		if n.logs.BytesAfter(index) <= most && (oldest == 0 || index < oldest) {
			oldest = index
		}
	}
	return oldest
}

// snapshotBeforeStop takes a last snapshot if that is worthwhile, and waits for it until ctx is done. Without
// it, the next start replays more of the log, or fails if the newest snapshot is unreadable.
func (n *Node) snapshotBeforeStop(ctx context.Context) {
	if !n.disk.SnapshotBeforeStop() && !n.snaps.KnownUnreadable() {
		return
	}
	taken := make(chan error, 1)
	start := time.Now()
	go func() { taken <- n.snapshot() }() // ends at the latest when raft shuts down
	select {
	case err := <-taken:
		if err != nil {
			n.log.Info("cannot take a snapshot before stopping", "error", err)
			return
		}
		n.counters.snapshots.took(start)
	case <-ctx.Done():
		n.log.Info("abandoned the snapshot before stopping", "after", time.Since(start))
	}
}

// reuseLogFiles enables the recycling of log files, unless it is enabled already.
func (n *Node) reuseLogFiles() {
	if n.storage.ReuseLogFiles == nil {
		return
	}
	if err := n.storage.ReuseLogFiles(); err != nil {
		n.log.Warn("cannot enable reuse of log files; will retry at the next snapshot", "error", err)
		return
	}
	n.storage.ReuseLogFiles = nil
}
