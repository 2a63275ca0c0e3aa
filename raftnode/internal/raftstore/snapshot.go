package raftstore

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// A snapshot in the middle of the log
//
// A leader whose log is compacted sends a snapshot to a follower whose log ends
// in entries of a deposed leader, and the snapshot may end before they do. raft
// gets this wrong with either kind of log store. For one that takes no gaps
// (IsMonotonic) it deletes the whole log and still remembers its last index: it
// then refuses the leader's entries up to there, so that the snapshot is sent
// again and again; or it takes a commit of entries that are gone, and panics.
// For any other store it keeps the entries around the snapshot's end, and
// refuses the leader's next ones because the entry there is of another term, or
// missing. A snapshot of its own that ends after an installed one sets back
// what raft remembers of it, to the same effect.
//
// So raft is told that gaps are fine, which makes it keep the log, and
//
//   - if the log has another entry than the snapshot at the snapshot's end, or
//     none, everything up to there is deleted, at once: it may hold entries that
//     were never committed, which this member would send to others if it came to
//     lead;
//   - the entry at the newest snapshot's end, asked for by index, is of the
//     snapshot's term. What follows it in the log is compared with the leader's
//     entries, and truncated if it differs, as always;
//   - entries that come after a gap are taken if the snapshot covers the gap;
//     what was before is deleted then;
//   - a message that follows the snapshot's end is not compared with what raft
//     remembers of the log (matchSnapshot in transport/transport.go).

// Snapshot records the end of a durable snapshot, and deletes the log up to there if it diverges
// from the snapshot. It is also called at startup, in case a crash interrupted it.
func (g *Log) Snapshot(index, term uint64) {
	g.mu.Lock()
	newer := index > g.snapshotIndex
	if newer {
		g.snapshotIndex, g.snapshotTerm = index, term
	}
	g.mu.Unlock()
	if !newer {
		return
	}
	first, err := g.FirstIndex()
	if err != nil {
		return
	}
	last, err := g.LastIndex()
	if err != nil || last == 0 || first > index {
		return
	}
	var l raft.Log
	if g.Inner.GetLog(index, &l) == nil && l.Term == term {
		return // Log Matching: all before it is what the snapshot holds
	}
	_ = g.deleteRange(first, min(index, last)) // poisons if it fails
}

// SnapshotUnopened handles a failure to open the latest snapshot. If that came from the leader and
// was to be restored, it poisons the store, because raft would panic on the missing entries.
func (g *Log) SnapshotUnopened(err error) {
	g.mu.Lock()
	running, end := g.running, g.snapshotIndex
	g.mu.Unlock()
	if running && end > g.Applied() {
		g.poison(fmt.Errorf("the leader's snapshot cannot be opened: %w", err))
	}
}

// SnapshotEnd returns the position of the last entry in the latest snapshot, or 0 if there is none.
func (g *Log) SnapshotEnd() (index, term uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.snapshotIndex, g.snapshotTerm
}

// readSnapshotEnd is GetLog for the entry at the newest snapshot's end, which is of term whatever the log has there.
func (g *Log) readSnapshotEnd(index, term uint64, l *raft.Log) error {
	err := g.read(index, l)
	if err == nil && l.Term == term {
		return nil
	}
	if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	// A placeholder: raft asks for its term. It never applies it, since the state is that far. It takes it for an entry to send if it knows
	// the one before, from a read just before the compaction or as the end of an older snapshot (askForSnapshot in transport/transport.go).
	*l = raft.Log{Index: index, Term: term, Type: raft.LogNoop}
	return nil
}

// closeGap deletes the whole log if next does not follow its last entry, and
// a snapshot covers what is missing.
func (g *Log) closeGap(next uint64) error {
	g.mu.Lock()
	follows, covered := next == g.next, g.snapshotIndex
	g.mu.Unlock()
	if follows {
		return nil
	}
	first, err := g.FirstIndex()
	if err != nil {
		return err
	}
	last, err := g.LastIndex()
	if err != nil {
		return err
	}
	switch {
	case last == 0 && next > covered+1, last != 0 && next > last+1 && next > covered+1:
		return fmt.Errorf("raftnode: entry %d after %d, and the newest snapshot ends at %d: not stored", next, last, covered)
	case last != 0 && next > last+1:
		return g.deleteRange(first, last)
	}
	return nil
}

// IsMonotonic returns false, although raft-wal itself allows no gaps; see above.
func (g *Log) IsMonotonic() bool { return false }
