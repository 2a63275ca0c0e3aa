package transport

import "github.com/hashicorp/raft"

// A follower may be sent what it has already: its answer was lost, or a request that the leader had given up arrives after all.
// raft copes only with entries that are still in the log.
//
//   - It refuses entries if it has compacted the one before them. The leader then goes back ever further, and sends its snapshot.
//   - It installs any snapshot, also one that is older than its state. Reads then miss acknowledged writes, and raft panics with
//     "log not found" if the entries to apply again are compacted.
//   - It then takes the snapshot's configuration for the newest, even if a later one is in its log, and never reads that one again.
//
// So these are acknowledged, and left out. What the leader knows as committed and this member has applied is the same (State Machine
// Safety, figure 3 of the Raft paper), and to acknowledge it commits nothing new. A log that has a snapshot's last entry has all
// of the snapshot (Log Matching), and is applied instead.

// skipCompacted takes the entries that the newest snapshot covers out of a request, if the log does not go back far enough to compare them.
// It fails if they are of another history.
func (t *Transport) skipCompacted(req *raft.AppendEntriesRequest) error {
	index, term := t.log.SnapshotEnd()
	if req.PrevLogEntry >= index || len(req.Entries) == 0 {
		return nil
	}
	if first, err := t.log.FirstIndex(); err != nil || first != 0 && first <= max(req.PrevLogEntry, 1) {
		return nil // raft meets an error too
	}
	covered := min(index-req.PrevLogEntry, uint64(len(req.Entries)))
	switch last := req.Entries[covered-1]; {
	case last.Index == index && last.Term == term: // by Log Matching, those before it are the snapshot's too
		req.PrevLogEntry, req.PrevLogTerm, req.Entries = index, term, req.Entries[covered:]
	case last.Index <= req.LeaderCommitIndex:
		if err := t.log.ConfirmApplied(last.Index, last.Term); err != nil {
			return err
		}
		req.PrevLogEntry, req.PrevLogTerm, req.Entries, req.LeaderCommitIndex = 0, 0, nil, 0 // raft has only the term to judge
	}
	return nil
}

// has reports whether this member has a committed entry and all before it, applied or in its log.
func (t *Transport) has(index, term uint64) (bool, error) {
	if index <= t.applied() {
		return true, t.log.ConfirmApplied(index, term)
	}
	if index <= t.log.Committed {
		if err := t.log.ConfirmApplied(index, term); err != nil {
			return false, err
		}
	}
	here, err := t.log.TermOf(index)
	return here == term, err
}
