package raftstore

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// Installing a snapshot that ends in the middle of the log
//
// A follower's log can end with uncommitted entries from a deposed leader. If the new leader has
// compacted its own log, it sends a snapshot, which may end before those entries do. hashicorp/raft
// mishandles this with both kinds of log store:
//
//   - If the store allows no gaps (IsMonotonic), raft deletes the whole log but keeps its cached last
//     index. It then rejects the leader's entries up to that index, so the snapshot is resent
//     forever, or it accepts a commit index for the deleted entries and panics.
//   - Otherwise, raft keeps the entries around the snapshot's last index. It then rejects the leader's
//     next entries, because the entry at that index is missing or has another term. The same happens
//     when a local snapshot completes after an installed one, and moves raft's cached snapshot
//     position backwards.
//
// Log therefore reports that it allows gaps, so that raft keeps the log, and enforces four rules:
//
//  1. If the log's entry at the snapshot's last index is missing or has another term, all entries up
//     to that index are deleted immediately (Snapshot). They may never have been committed, and this
//     member would replicate them if it became the leader.
//  2. Reading the entry at the latest snapshot's last index always yields the snapshot's term
//     (readSnapshotEnd), so the leader's next request passes raft's consistency check. Later entries
//     are compared with the leader's as usual, and truncated if they conflict.
//  3. Entries may be appended after a gap only if the snapshot covers the gap. The entries before the
//     gap are then deleted (closeGap).
//  4. A request that starts right after the snapshot is not checked against raft's cached last entry,
//     which may be the deposed leader's (matchSnapshot in transport/transport.go).

// Snapshot records the end of a durable snapshot, and deletes the log up to there if it diverges from the
// snapshot. It is also called at startup, in case a crash interrupted that deletion.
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
		return // by Log Matching, the earlier entries match the snapshot too
	}
	_ = g.deleteRange(first, min(index, last)) // a failure poisons the store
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

// readSnapshotEnd is GetLog for the latest snapshot's last index. The result has the snapshot's term,
// whatever the log holds at that index.
func (g *Log) readSnapshotEnd(index, term uint64, l *raft.Log) error {
	err := g.read(index, l)
	if err == nil && l.Term == term {
		return nil
	}
	if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	// Return a placeholder, because raft needs only the term. It is never applied, since the state
	// already includes this index. Raft may try to replicate it if it knows the preceding entry, from
	// a read just before the compaction or as the end of an older snapshot. The transport prevents
	// that (askForSnapshot in transport/transport.go).
	*l = raft.Log{Index: index, Term: term, Type: raft.LogNoop}
	return nil
}

// closeGap prepares for appending at index next. If that would leave a gap that the snapshot covers, it deletes
// the whole log. Any other gap is an error.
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

// IsMonotonic returns false, although raft-wal itself allows no gaps. The top of this file explains why.
func (g *Log) IsMonotonic() bool { return false }
