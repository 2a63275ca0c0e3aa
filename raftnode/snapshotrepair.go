package raftnode

import (
	"errors"
	"time"

	"trivet/raftnode/internal/snapshotdir"
)

// A member whose newest snapshot is corrupt or missing can neither restart nor bring a follower up to date. It still
// has the state in memory, so it writes a new snapshot. That needs neither a quorum nor a new entry.

const (
	// snapshotListInterval is how often a member checks for missing or truncated snapshot files. It finds
	// corrupt contents only when it sends a snapshot.
	snapshotListInterval = time.Minute
	// The pause after a repair doubles from repairPause to maxRepairPause while the disk keeps failing. It is at
	// least repairPauseFactor times as long as the attempt.
	repairPause       = time.Second
	maxRepairPause    = 5 * time.Minute
	repairPauseFactor = 4
)

// repairSnapshots replaces an unreadable snapshot, until the member stops.
func (n *Node) repairSnapshots() {
	for {
		select {
		case <-n.snaps.Suspect:
		case <-time.After(snapshotListInterval):
			if n.snaps.CheckFiles() == nil {
				continue
			}
		case <-n.ctx.Done():
			return
		}
		// Repeat until the snapshot is intact, so that each round verifies the snapshot that the previous round
		// wrote.
		for pause, intact := repairPause, false; !intact; pause = min(2*pause, maxRepairPause) {
			start := time.Now()
			intact = n.repairSnapshot()
			select {
			case <-time.After(max(pause, repairPauseFactor*time.Since(start))):
			case <-n.ctx.Done():
				return
			}
		}
	}
}

// repairSnapshot reports whether the newest snapshot is intact, and otherwise tries to write a new one. It
// verifies the snapshot itself, because raft may merely have failed to open a snapshot that was being
// superseded.
func (n *Node) repairSnapshot() (intact bool) {
	n.snapshotting <- struct{}{}
	defer func() { <-n.snapshotting }()
	err := n.snaps.Check()
	if err == nil || n.ctx.Err() != nil {
		return true
	}
	n.counters.snapshotFailures.Add(1)
	n.log.Error("cannot read the newest snapshot; writing a new one from memory", "error", snapshotdir.WithoutAdvice(err))
	if n.countSnapshot(n.replaceSnapshot) == nil {
		n.log.Info("replaced the unreadable snapshot")
	}
	return false
}

// replaceSnapshot writes a new snapshot. If nothing was applied since the newest snapshot, it bypasses raft,
// which refuses to take one in that case after a restart.
func (n *Node) replaceSnapshot() error {
	m, before := n.snaps.Newest(), n.store.Stats().Index
	view, err := n.store.View(0)
	if err != nil {
		return err
	}
	defer view.Close()
	if before != m.Index || n.store.Stats().Index != m.Index {
		view.Close()
		return n.snapshot()
	}
	n.disk.Writing(view)
	defer n.disk.Writing(nil)
	sink, err := n.snaps.Create(m.Version, m.Index, m.Term, m.Configuration, m.ConfigurationIndex, n.transport)
	if err != nil {
		return err
	}
	if err := n.store.WriteVerified(sink, view.WriteSnapshot); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}
