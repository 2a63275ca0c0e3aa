package raftnode

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"trivet/store"
)

// snapshotter decides when this member takes a snapshot: once it has applied a
// given number of bytes since the last one. raft counts entries, of which one
// may hold a command or a thousand. The bytes include the work of commands that
// take longer than their size suggests (store.Store.Work).
//
// What a snapshot costs grows with the state, and not with what was written: one of
// ten million keys takes ten seconds of a core. So a large one waits for as much log as
// it has bytes itself (span), and under heavy writes for more (waitForLull). The price is
// more log to apply at a start. Whoever has lowered the limit wants a short log, and gets neither.
//
// All members apply the same, and would take their snapshots at the same moment,
// with nobody left to do the work. So each draws by chance how much less than
// the number it waits for, up to a quarter.
type snapshotter struct {
	wake  chan struct{} // has room for one
	limit int64

	mu         sync.Mutex
	patient    bool  // a large state may wait for more than the limit
	size       int64 // of the newest snapshot
	next       int64 // of span, for the next snapshot
	bytes      int64 // applied since the last snapshot, also one that has failed
	unsaved    int64 // applied before that, since the last one that has not failed
	putOff     int64 // how many of bytes were applied between being due and the lull
	restoreErr error // why the last restore failed
	stopping   bool  // the snapshot that is taken is the node's last
}

func newSnapshotter(limit int64) *snapshotter {
	s := &snapshotter{limit: limit, patient: limit >= DefaultSnapshotBytes, wake: make(chan struct{}, 1)}
	s.draw(0)
	return s
}

// DefaultSnapshotBytes is the default of Config.SnapshotBytes. With a smaller value, snapshots are
// never deferred.
const DefaultSnapshotBytes = 256 << 20

// largeSnapshot is the size above which a snapshot puts off the next. Below it is as
// the configuration says: that is two million keys or more, and soon written.
const largeSnapshot = 256 << 20

// span is how much is applied at most until the next snapshot is due.
func (s *snapshotter) span() int64 {
	if s.patient && s.size > largeSnapshot {
		return max(s.limit, s.size)
	}
	return s.limit
}

// draw draws when the next snapshot is due, after one of size bytes.
func (s *snapshotter) draw(size int64) {
	s.size, s.putOff = size, 0
	s.next = s.span() - rand.N(s.span()/4+1)
}

func (s *snapshotter) applied(bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes += int64(bytes)
	if s.bytes >= s.next {
		select {
		case s.wake <- struct{}{}:
		default:
		}
	}
}

// dueAfter makes the next snapshot due now if at least bytes were applied since the last.
func (s *snapshotter) dueAfter(bytes int64) {
	s.mu.Lock()
	if s.bytes >= bytes {
		s.next = min(s.next, bytes)
	}
	s.mu.Unlock()
	s.applied(0)
}

// restored is told when the state was replaced by a snapshot of size bytes.
func (s *snapshotter) restored(size int64) {
	s.mu.Lock()
	s.bytes, s.unsaved = 0, 0
	s.draw(size)
	s.mu.Unlock()
}

func (s *snapshotter) failed(err error) {
	s.mu.Lock()
	s.restoreErr = err
	s.mu.Unlock()
}

func (s *snapshotter) lastError() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.restoreErr
}

// ended resets the count to what was applied since a snapshot began. The newest has size bytes now.
func (s *snapshotter) ended(before, size int64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before = min(before, s.bytes) // the state may have been replaced meanwhile
	s.bytes -= before
	if s.unsaved += before; err == nil {
		s.unsaved = 0
	}
	s.draw(size)
}

// behind returns what was applied since the newest snapshot.
func (s *snapshotter) behind() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unsaved + s.bytes
}

// late says, while a snapshot is taken, that there is no time to give way: the log has grown by the limit
// beyond the span, not counting the wait for a lull that came. Or the node waits for it to stop.
func (s *snapshotter) late() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stopping || s.bytes-s.putOff >= s.span()+s.limit
}

// outrun reports whether writes must be slowed for a late snapshot. A deferred snapshot is late from
// its start, which is harmless while the log is small compared to the free disk space.
func (s *snapshotter) outrun(free uint64) bool {
	return s.late() && (!s.patient || uint64(s.behind()) > free/4)
}

// hasRoom says that so many free bytes are enough for the snapshot of a state, and to spare.
func hasRoom(state, free uint64) bool { return free >= 2*state }

// last says whether a node that stops is to take a snapshot first.
func (s *snapshotter) last(stateBytes uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopping = s.unsaved+s.bytes >= s.limit/stopShare && stateBytes <= maxStopBytes
	return s.stopping
}

// due returns what was applied since the last snapshot, and whether that is
// enough for another.
func (s *snapshotter) due() (bytes int64, due bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes, s.bytes >= s.next && !s.stopping
}

func (s *snapshotter) isDue() bool {
	_, due := s.due()
	return due
}

// takeSnapshots runs until the node stops.
func (n *Node) takeSnapshots() {
	for {
		select {
		case <-n.snapshots.wake:
		case <-n.ctx.Done():
			return
		}
		woke := time.Now()
		if n.snapshots.isDue() && n.snapshots.waitForLull(n.ctx.Done(), n.stateBytes, n.freeBytes) {
			n.log.Info("not enough disk space to defer a snapshot; if heavy writes are slow, free twice the size of the state plus 10% of the disk",
				"state_bytes", n.stateBytes(), "usable_bytes", n.freeBytes())
		}
		before, due := n.snapshots.due()
		if !due || n.ctx.Err() != nil {
			continue
		}
		if waited := time.Since(woke); waited > 2*lullWindow {
			n.log.Info("taking a snapshot that was deferred by heavy writes", "waited", waited.Round(time.Second), "log_bytes", n.snapshots.behind(), "gives_way", !n.snapshots.late())
		}
		n.reuseLogFiles()
		start := time.Now()
		err := n.snapshot()
		switch {
		case err == nil:
			n.counters.snapshots.took(start)
		case n.ctx.Err() == nil:
			n.counters.snapshotFailures.Add(1)
			n.log.Warn("cannot take a snapshot; will retry as the log grows", "error", err)
		}
		n.snapshots.ended(before, n.snaps.bytes.Load(), err)
	}
}

func (n *Node) stateBytes() uint64 { return n.store.Stats().Bytes }

// freeBytes is the room in the data folder, but for the disk's last tenth, at which people are alerted; 0 if that is not known.
func (n *Node) freeBytes() uint64 {
	if n.diskSpace.last().low {
		return 0
	}
	free, size := n.space()
	return free - min(free, size/10)
}

// reuseLogFiles has the log keep the files that the next snapshots free, once the level says that nobody can go back to the
// first release anyway.
func (n *Node) reuseLogFiles() {
	if n.storage.reuseLogFiles == nil || n.store.Level() < store.LevelEtcd {
		return
	}
	if err := n.storage.reuseLogFiles(); err != nil {
		n.log.Warn("cannot enable reuse of log files; will retry at the next snapshot", "error", err)
		return
	}
	n.storage.reuseLogFiles = nil
}

// A node that stops takes a snapshot if that is soon done and saves the next
// start more: to apply a log takes three times as long as to read a snapshot of
// what came of it, and whoever stops a node is mostly about to start it again.
const (
	// stopShare is how much of SnapshotBytes must have been applied since the last
	// one: less is applied again in a moment.
	stopShare = 16
	// maxStopBytes is the largest state, by Stats.Bytes, that is written: a second
	// or two. A larger one would not be written in the time that a stop has.
	maxStopBytes = 512 << 20
)

// snapshotLast takes a node's last snapshot, until the context ends. Nothing rests
// on it: without it the next start applies more of the log.
func (n *Node) snapshotLast(ctx context.Context) {
	if !n.snapshots.last(n.stateBytes()) {
		return
	}
	taken := make(chan error, 1)
	start := time.Now()
	go func() { taken <- n.snapshot() }() // ends with raft, if not before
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

// neededByFollowers returns the oldest entry that a leader keeps for followers that are catching up; 0 for none. Without
// it, each snapshot taken during a transfer would force another transfer. A link that carries the writes receives a
// snapshot before as many bytes are written, so a follower that is much further behind would never catch up.
func (n *Node) neededByFollowers() (oldest uint64) {
	most := 2*(n.snaps.bytes.Load()+n.cfg.SnapshotBytes) + 1<<20
	if _, size := n.space(); size > 0 {
		most = min(most, int64(n.freeBytes()/4))
	}
	for _, index := range n.transport.Needed(n.leads()) {
		if n.logs.BytesAfter(index) <= most && (oldest == 0 || index < oldest) {
			oldest = index
		}
	}
	return oldest
}

// snapshot takes one now, and drops the log before it but for a quarter of
// SnapshotBytes, so that a follower that was away shortly needs no snapshot.
func (n *Node) snapshot() error {
	trailing := n.logs.Trailing(n.cfg.SnapshotBytes / 4)
	switch {
	case !n.diskSpace.last().low:
	case n.storage.wal != nil:
		trailing = min(trailing, n.storage.wal.ActiveEntries())
	default:
		trailing = 0
	}
	trailing = max(1, trailing) // a backup compares the last entry with its archive
	if err := n.reloadRaft(func(rc *raft.ReloadableConfig) { rc.TrailingLogs = trailing }); err != nil {
		return err
	}
	defer n.logs.Retain(n.neededByFollowers)()
	done := make(chan error, 1)
	defer n.pressure.snapshot.Store(nil)
	f := n.raft.Snapshot()
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-n.raftStopped:
		return errStopped // the future may hang
	}
}
