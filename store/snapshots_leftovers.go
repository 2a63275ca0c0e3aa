package store

// A leftover is an irregularity that the state machine can produce, and that does no harm:
//
//   - The lease of a TTL has no key. Below levels.Leftovers, it survives if settleJobs deletes its key
//     during an expiry. It ends at its deadline.
//   - A lease has the ID of a session, because a client chose it. They are in separate tables.
//   - A key has two versions in one revision. Below levels.OneVersion, the end of one lease can rewrite a
//     job's group/ID before the end of another deletes it. Compaction removes both.
//
// Every member has the same leftovers, so a snapshot reader that refused them would stop all members. It
// loads them unchanged, since they are part of the state hash.

// refusesLeftover records that the file has a leftover that a RestoreCommit accepts only from the given level
// on. It reports whether this reader must reject the file.
func (in *nonKeyReader) refusesLeftover(level uint64) bool {
	in.leftoversLevel = max(in.leftoversLevel, level)
	return in.commitLevel != nil && *in.commitLevel < level
}
