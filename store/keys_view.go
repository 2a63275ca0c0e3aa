package store

import (
	"container/list"
	"iter"
	"runtime"
	"slices"
	"sync/atomic"

	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/pools"
	"trivet/store/internal/sessions"
	"trivet/store/internal/tokens"
)

// View is an immutable view of the store at one revision. It is created in O(1) by copy-on-write, and its reads
// neither block nor are blocked by other operations. Reading a key takes one step per newer version.
//
// A View is safe for concurrent use. It pins history, so it must be closed. Reading its keys after Close
// panics.
type View struct {
	reading
	state   *state // only for pins; its other fields need the store's lock
	stats   Stats  // as of when the View was opened, without Hash
	sum     uint64
	runs    []clockRun
	rest    frozenRest
	closed  atomic.Bool
	retired *retired // keeps versions that Defragment replaced alive while the View is open
	// compacted is pins.compacted when the View was opened.
	compacted uint64
	// readers is the list of evictable Views, and reader this View's element in it. Both are nil unless
	// Evictable has added the View.
	readers *readers
	reader  *list.Element
}

// frozenRest holds everything in a snapshot other than keys and history, as of when the View was opened.
type frozenRest struct {
	hash                    uint64
	seed, nextID, nextToken uint64
	lineage                 *Lineage
	readyTimes              readyTimes
	deletes                 compactDeletes
	leases                  *btrees.Map[uint64, lease]
	locks                   *btrees.Map[string, lock]
	waiters                 *btrees.Map[uint64, waiter]
	sessions                sessions.Frozen
	pools                   pools.Frozen
	apiTokens               tokens.Set
	stale                   *btrees.Map[string, staleDocument]
	quotas                  prefixQuotas
	childQuotas             childQuotas
	upload                  *upload // a copy, or nil
}

// View opens a View at a revision, or at the current one for 0. The error is a *trivetpb.Problem
// with code COMPACTED, FUTURE_REVISION or, while the Store is Loading, NOT_FRESH.
func (s *Store) View(revision uint64) (*View, error) {
	s.mu.rLockNow()
	if !s.state.frozen() {
		// Copying a tree modifies the original's copy-on-write epoch, so it needs the write lock. Each copy is
		// made at most once between two entries.
		s.mu.RUnlock()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.state.freeze()
	} else {
		defer s.mu.RUnlock()
	}
	if s.Loading() {
		return nil, NotLoaded()
	}
	return s.state.view(revision, &s.tracker)
}

// view opens a View of the frozen trees. The caller must hold the store's lock, at least for
// reading.
func (st *state) view(revision uint64, tracker *readTracker) (*View, error) {
	if revision == 0 {
		revision = st.revision
	} else if p := retained(revision, st.keys.compactRevision, st.revision); p != nil {
		return nil, p
	}
	v := &View{
		tree: st.keys.frozenTree, tombstones: st.keys.frozenTombstones, retired: st.keys.retired,
		revision: revision, present: revision, oldest: st.keys.compactRevision,
		level: st.Settings.Level, tracker: tracker,
		state: st,
		stats: st.statsWithoutHash(),
		sum:   st.totals.sum,
		runs:  st.keys.history.runs,
		rest: frozenRest{
			hash:      st.restHash(),
			seed:      st.seed,
			nextID:    st.nextID,
			nextToken: st.nextToken,
			lineage:   st.lineage,
			deletes:   st.keys.history.deletes,
			apiTokens: st.apiTokens.Freeze(),
			sessions:  st.sessions.Freeze(),
			pools:     st.pools.Freeze(),
		},
	}
	st.leases.share(v)
	st.queues.share(v)
	st.indexes.share(v)
	st.limits.share(v)
	st.snapshots.share(v)
	if revision < st.revision {
		v.newer = st.keys.history.changes.after(revision)
	}
	st.keys.pins.add(st.keys.compactRevision)
	v.compacted = st.keys.pins.compacted.Load()
	return v, nil
}

// Close releases the versions that the View pins. It is idempotent, but must not run concurrently
// with reads.
func (v *View) Close() {
	if !v.closed.Swap(true) {
		v.state.keys.pins.drop(v.stats.CompactRevision)
		v.readers.forget(v)
		v.rest.upload.releaseSpool()
		v.retired = nil
	}
}

// mustBeOpen panics if the View is closed, so that a use after Close fails reliably instead of occasionally
// reading freed history.
func (v *View) mustBeOpen() {
	if v.closed.Load() {
		panic("store: use of a closed View")
	}
}

// Revision returns the revision that the View reads at.
func (v *View) Revision() uint64 { return v.revision }

// Get returns a key's item, and whether it exists. The value must not be modified, and key is not retained.
func (v *View) Get(key []byte) (Item, bool) {
	v.mustBeOpen()
	defer runtime.KeepAlive(v) // keeps v.state and its history alive, in case the store has replaced its state
	found := v.get(cast.String(key))
	if found == nil {
		return Item{}, false
	}
	return itemOf(string(key), found), true
}

// RangeOptions configures Range.
type RangeOptions struct {
	// Reverse iterates from the last key to the first.
	Reverse bool
}

// Range yields the items of a range in byte order. A nil range means all keys. The range is not retained, and
// the items' bytes must not be modified.
func (v *View) Range(r *trivetpb.KeyRange, o RangeOptions) iter.Seq[Item] {
	keys := &trivetpb.KeyRange{
		Start: append([]byte(nil), r.GetStart()...),
		End:   append([]byte(nil), r.GetEnd()...),
	}
	return func(yield func(Item) bool) {
		v.mustBeOpen()
		defer runtime.KeepAlive(v)
		visit := func(c *keyindex.Chain, found *keyindex.Version) bool { return yield(itemOf(c.Key(), found)) }
		if o.Reverse {
			v.scan(keys, true, visit)
		} else {
			v.scanAhead(keys, visit)
		}
	}
}

// Count returns the number of items in a range. A nil range means all keys. It costs O(log² n), plus O(1) for
// each change after the View's revision that existed when the View was opened.
func (v *View) Count(r *trivetpb.KeyRange) uint64 {
	v.mustBeOpen()
	defer runtime.KeepAlive(v)
	return v.count(r)
}

// DoInSteps executes a read-only operation (see ReadOnly). Any other or invalid operation yields a result
// with a Problem. The operation is not retained, and the result's bytes must not be modified.
//
// It calls proceed, if it is not nil, after about every half millisecond of work. A server can use that
// to let other requests run first. If proceed returns false, the operation fails with TIMEOUT.
func (v *View) DoInSteps(op *trivetpb.Op, proceed func() bool) *trivetpb.Result {
	v.mustBeOpen()
	defer runtime.KeepAlive(v)
	result := &trivetpb.Result{Revision: v.revision}
	problem := Check(op, hardLimits)
	if problem == nil && !ReadOnly(op) {
		problem = trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the operation is not read-only")
	}
	if problem == nil {
		b := v.newBudget()
		b.proceed = proceed
		r := v.reading // a copy, because the View may have concurrent readers
		r.budget = &b
		problem = r.op(result, op.Op)
	}
	if problem != nil {
		result.Result, result.Problem = nil, problem
	}
	return result
}

// ReadOnly reports whether the operation is a get, a range, a require, or a txn with only read-only operations in
// both branches.
func ReadOnly(op *trivetpb.Op) bool {
	switch op := op.GetOp().(type) {
	case *trivetpb.Op_Get, *trivetpb.Op_Range, *trivetpb.Op_Require:
		return true
	case *trivetpb.Op_Txn:
		return !slices.ContainsFunc(op.Txn.GetThen(), changes) && !slices.ContainsFunc(op.Txn.GetElse(), changes)
	}
	return false
}

func changes(op *trivetpb.Op) bool { return !ReadOnly(op) }
