package store

import (
	"trivet/internal/jsondoc"
	"trivet/store/internal/ledger"
	"trivet/store/internal/pools"
	"trivet/store/internal/sessions"
	"trivet/store/internal/tokens"
)

// state is everything that Restore replaces. Each field is in a snapshot or derived from one, which
// TestSnapshotHoldsEveryField enforces. Every room may use the fields that are not rooms themselves.
type state struct {
	ledger.State
	index    uint64
	revision uint64
	// seed and nextID determine the next ID. nextToken is the last fencing token issued.
	seed, nextID, nextToken uint64
	// lineage is never nil. It is replaced, not modified.
	lineage *Lineage
	totals  totals
	// document is the writer's scratch space for parsing a value.
	document jsondoc.Document

	keys      keyRoom
	leases    leaseRoom
	queues    queueRoom
	indexes   indexRoom
	limits    limitRoom
	snapshots snapshotRoom

	apiTokens tokens.Table
	sessions  sessions.Table
	pools     pools.Table
}

// totals are running sums over the state, updated with every change. The rooms share them, because the quota reads
// them all, and an undo restores them all at once.
type totals struct {
	keys, bytes uint64
	// padding is the sum of paddingOf.
	padding uint64
	// sum adds up the hashes of live items and their last reads, and rest those of leases, locks, waiters and
	// stale documents.
	sum, rest uint64
	// indexBytes is the size of all index entries, and ttls the number of per-key leases.
	indexBytes uint64
	ttls       int
	// realKeys counts the keys of real-time TTLs.
	realKeys int
	retries  retryTotals
	// evictables counts the evictable keys, and lastReads those with a last read.
	evictables, lastReads int
}

func newState() *state {
	st := &state{
		Settings: Settings{HistoryMS: defaultHistoryMS, HistoryRevisions: DefaultHistoryRevisions},
		revision: 1,
		lineage:  new(Lineage),
		keys:     newKeyRoom(),
		leases:   newLeaseRoom(),
		indexes:  newIndexRoom(),
		limits:   newLimitRoom(),
	}
	st.apiTokens, st.sessions, st.pools = tokens.New(&st.State), sessions.New(&st.State, st), pools.New(&st.State, &st.leases)
	return st
}

// frozen reports whether all copies that Views share exist.
func (st *state) frozen() bool {
	return st.keys.isFrozen() && st.leases.isFrozen() && st.indexes.isFrozen() && st.limits.isFrozen() &&
		st.apiTokens.IsFrozen() && st.sessions.IsFrozen() && st.pools.IsFrozen()
}

// freeze makes the shared copies that are missing. It requires the write lock.
func (st *state) freeze() {
	st.keys.freeze()
	st.leases.freeze()
	st.indexes.freeze()
	st.limits.freeze()
	st.apiTokens.Freeze()
	st.sessions.Freeze()
	st.pools.Freeze()
}

func (st *state) stats() Stats {
	stats := st.statsWithoutHash()
	stats.Hash = stateHash(st.totals.sum, st.restHash(), stats)
	return stats
}

func (st *state) statsWithoutHash() Stats {
	stats := Stats{
		Index:     st.index,
		Revision:  st.revision,
		ClockMS:   st.ClockMS,
		Keys:      st.totals.keys,
		Sessions:  uint64(st.sessions.Len()),
		Pools:     uint64(st.pools.Len()),
		Instances: uint64(st.pools.Instances()),
		Settings:  st.Settings,
	}
	stats.Answers, stats.AnswerBytes = st.sessions.Results()
	st.keys.addStats(&stats)
	st.leases.addStats(&stats)
	st.addUsage(&stats)
	return stats
}
