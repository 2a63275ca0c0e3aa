package store

import (
	"trivet/internal/jsondoc"
	"trivet/store/internal/btrees"
	"trivet/store/internal/datetree"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/ledger"
	"trivet/store/internal/pools"
	"trivet/store/internal/sessions"
	"trivet/store/internal/tokens"
	"trivet/store/internal/watch"
)

// state is everything that Restore replaces. Each field is in a snapshot or derived from one, which
// TestSnapshotHoldsEveryField enforces.
type state struct {
	ledger.State

	index           uint64
	revision        uint64
	compactRevision uint64
	// sweptTo is the compact revision at the start of the current entry. Keys deleted up to it may be gone from
	// the tree.
	sweptTo uint64

	// tree and table hold the same chains. They change only when a chain is added or removed; other writes
	// replace a chain's head.
	tree  keyindex.Tree
	table keyindex.Table
	// tombstones holds the keys whose newest version is a tombstone, for counting by rank.
	tombstones btrees.KeySet
	totals     totals
	history    history

	// seed and nextID determine the next ID. nextToken is the last fencing token issued.
	seed, nextID, nextToken uint64
	// lineage is never nil. It is replaced, not modified.
	lineage *Lineage

	leases    btrees.COW[uint64, lease]
	locks     btrees.COW[string, lock]
	waiters   btrees.COW[uint64, waiter] // by token
	sessions  sessions.Table
	pools     pools.Table
	apiTokens tokens.Table
	// upload is the snapshot file being staged for a restore, or nil.
	upload *upload
	// dates has the deadlines of dated leases, and datedKeys those of the keys that expire with them.
	dates     ledger.DeadlineHeap
	datedKeys datetree.Tree
	real      realTTLs

	// indexes is sorted by name. queues is derived from the keys.
	indexes []*index
	queues  btrees.Map[string, *queue]
	// retaining names the queues with dead letters that have not been rewritten for the queue's current
	// retention.
	retaining btrees.KeySet
	// stale has the deleted documents that are still in the indexes.
	stale btrees.COW[string, staleDocument]
	// readyTimes affects only statistics, so it is not in the state hash.
	readyTimes readyTimes

	quotas      prefixQuotas
	childQuotas childQuotas
	// grownChildren is scratch space of the current command.
	grownChildren []grownChild
	evictables    evictables
	// lastReads has the revision at which each evictable key was last reported as read, if that is after its last
	// write.
	lastReads btrees.COW[string, uint64]

	// The documents and jobKey are the writer's scratch space.
	document, oldDocument jsondoc.Document
	jobKey                []byte

	// frozenTree and frozenTombstones are the copies that all Views share until the next change (thaw). They
	// are zero until a View needs them.
	frozenTree       keyindex.Tree
	frozenTombstones *btrees.KeySet
	frozenIndexes    []*index
	// pins tracks the history that open Views of this state still need.
	pins    *pins
	retired *retired
	// watches is the Store's hub, to which each entry publishes its changes.
	watches *watch.Hub
}

// totals are running sums over the state, updated with every change.
type totals struct {
	keys, bytes uint64
	// padding is the sum of paddingOf.
	padding uint64
	// sum adds up the hashes of live items and their last reads, and rest those of leases, locks, sessions, cached
	// results and other objects.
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
		revision:        1,
		compactRevision: 1,
		tree:            keyindex.NewTree(),
		Settings:        Settings{HistoryMS: defaultHistoryMS, HistoryRevisions: DefaultHistoryRevisions},
		pins:            new(pins),
		retired:         new(retired),
		lineage:         new(Lineage),
		leases:          btrees.NewCOW[uint64, lease](),
		locks:           btrees.NewCOW[string, lock](),
		waiters:         btrees.NewCOW[uint64, waiter](),
		stale:           btrees.NewCOW[string, staleDocument](),
		lastReads:       btrees.NewCOW[string, uint64](),
	}
	st.apiTokens, st.sessions = tokens.New(&st.State), sessions.New(&st.State, st)
	st.pools = pools.New(&st.State, st)
	return st
}
