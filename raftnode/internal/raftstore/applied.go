package raftstore

import "fmt"

// committed returns the highest index known to be committed: the last one applied since this start, or
// Committed.
func (g *Log) committed() uint64 { return max(g.Applied(), g.Committed) }

// DurablyCommitted returns the index of a committed entry that this member will still have after a crash. That
// may be below the applied index, because a follower may apply entries before it has synced them.
func (g *Log) DurablyCommitted() uint64 {
	index := g.committed()
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.unsynced) > 0 {
		index = min(index, g.unsynced[0].Index-1)
	}
	return index
}

// checkTruncation refuses to truncate applied entries. raft truncates a log where it conflicts with the
// leader's, which must be after the commit index. An earlier conflict means that the cluster has lost
// acknowledged writes, because members restarted with less than they had synced. Continuing would hide that.
func (g *Log) checkTruncation(from, to uint64) error {
	if g.Applied == nil {
		return nil
	}
	first, err := g.Inner.FirstIndex()
	if err != nil {
		return err
	}
	last, err := g.Inner.LastIndex()
	if err != nil {
		return err
	}
	snapshot, _ := g.SnapshotEnd()
	if (from > first || from > snapshot) && to >= last && from <= g.committed() {
		return g.lostWrites(from)
	}
	return nil
}

// ConfirmApplied checks the leader's term for a committed entry that was applied here or is in the
// snapshot. A mismatch means that the cluster has lost acknowledged writes. That, or a corrupt
// entry, poisons the store and returns an error.
func (g *Log) ConfirmApplied(index, term uint64) error {
	end, endTerm := g.SnapshotEnd()
	differs := index == end && term != endTerm || index < end && term > endTerm // terms never decrease
	// Until the leader's snapshot is restored, the log may still have entries that it supersedes.
	if !differs && index != end && index <= g.committed() {
		here, err := g.TermOf(index)
		if err != nil {
			return err
		}
		differs = here != 0 && here != term
	}
	if !differs {
		return nil
	}
	err := g.lostWrites(index)
	g.poison(err)
	return err
}

func (g *Log) lostWrites(index uint64) error {
	return fmt.Errorf("log in %s: the leader's entry %d conflicts with the one applied here: the cluster has lost acknowledged writes", g.Where, index)
}
