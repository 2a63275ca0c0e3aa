package transport

import "github.com/hashicorp/raft"

// A follower may receive entries or a snapshot that it already has, because its response was lost or an
// abandoned request arrives late. raft handles that correctly only for entries that are still in the log:
//
//   - It rejects entries whose predecessor it has compacted. The leader then backs up until it sends a
//     snapshot.
//   - It installs any snapshot, even one older than its state. Reads then miss acknowledged writes, and raft
//     panics with "log not found" if the entries to reapply are compacted.
//   - It also takes that snapshot's configuration for the latest, and never rereads a later one in its log.
//
// So the transport acknowledges such requests and skips them. That is safe: entries that the leader has
// committed and this member has applied are identical (State Machine Safety, figure 3 of the Raft paper), and
// acknowledging them commits nothing new. A log that has a snapshot's last entry has all of its entries (Log
// Matching), and is applied instead.

// skipCompacted removes from a request the entries that the newest snapshot covers, if the log is too short to
// compare them. It fails if they conflict with what this member has applied.
func (t *Transport) skipCompacted(req *raft.AppendEntriesRequest) error {
	index, term := t.log.SnapshotEnd()
	if req.PrevLogEntry >= index || len(req.Entries) == 0 {
		return nil
	}
	if first, err := t.log.FirstIndex(); err != nil || first != 0 && first <= max(req.PrevLogEntry, 1) {
		return nil // pass the request on unchanged; raft will hit any error too
	}
	covered := min(index-req.PrevLogEntry, uint64(len(req.Entries)))
	switch last := req.Entries[covered-1]; {
	case last.Index == index && last.Term == term: // by Log Matching, the earlier entries match too
		req.PrevLogEntry, req.PrevLogTerm, req.Entries = index, term, req.Entries[covered:]
	case last.Index <= req.LeaderCommitIndex:
		if err := t.log.ConfirmApplied(last.Index, last.Term); err != nil {
			return err
		}
		req.PrevLogEntry, req.PrevLogTerm, req.Entries, req.LeaderCommitIndex = 0, 0, nil, 0 // leaves only the term for raft to check
	}
	return nil
}

// has reports whether this member has applied or stored a committed entry, and thus all before it.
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
