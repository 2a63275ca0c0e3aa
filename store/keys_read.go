package store

import (
	"strings"

	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
)

// reading reads the key tree at a revision. It serves both Views and the operations of a command being applied.
type reading struct {
	tree       keyindex.Tree
	tombstones *btrees.KeySet
	// indexes reflect the newest revision, whichever is read.
	indexes []*index
	// level is the state's feature level.
	level uint64
	// table is nil except while a command is applied. A View cannot use it, because it is not copy-on-write.
	table *keyindex.Table
	// writer is the state that the current command modifies, or nil for a read outside a command.
	writer *state
	// revision is the revision to read at; newer versions are skipped.
	revision uint64
	// present and oldest are the highest and lowest revisions that an operation may request.
	present, oldest uint64
	// past is set if the operation requested a revision. newer is then empty, so count has to scan.
	past bool
	// newer holds the changes after revision that the trees already reflect, oldest first.
	newer changeList
	// budget limits the command or read. It is nil for no limit.
	budget *budget
	// tracker is told of gets, and needs lastReads, which reflects the newest revision.
	tracker   *readTracker
	lastReads *btrees.Map[string, uint64]
}

// hit is a version with its chain.
type hit struct {
	chain *keyindex.Chain
	v     *keyindex.Version
}

// at returns the key's version at the revision, or nil if the key did not exist then.
func (r *reading) at(c *keyindex.Chain) *keyindex.Version {
	v := c.At(r.revision)
	if r.past { // only explicit revisions pay for skipping newer versions
		r.budget.walk(c.Newer(r.revision))
	}
	if v.Live() {
		return v
	}
	return nil
}

func (r *reading) get(key string) *keyindex.Version {
	if r.writer != nil {
		if k := r.writer.keys.stepped.find(key); k != nil && k.pending {
			return k.live()
		}
	}
	if r.table != nil {
		return r.at(r.table.Find(key))
	}
	return r.at(r.tree.Find(key))
}

// walk calls visit for all chains in the range, in byte order.
func (r *reading) walk(keys *trivetpb.KeyRange, visit func(c *keyindex.Chain) bool) {
	end := cast.String(keys.GetEnd())
	r.tree.Ascend(cast.String(keys.GetStart()), func(c *keyindex.Chain) bool {
		return (end == "" || c.Key() < end) && visit(c)
	})
}

// charge charges for visiting a chain, and reports whether the budget allows it. A command pays for live keys,
// and for tombstones newer than the compact revision at the start of its entry, which all members have. Older
// tombstones are free, because their number differs between members: an open View delays their removal, and a
// snapshot omits them.
func (r *reading) charge(c *keyindex.Chain) bool {
	if r.writer != nil {
		if v := c.Newest(); !v.Live() && v.Mod <= r.writer.keys.sweptTo {
			r.budget.stale++
			return true
		}
	}
	return r.budget.walk(1)
}

// skipsPerDrop is the number of chains that can be skipped in the time it takes to drop one.
const skipsPerDrop = 8

// sweepPassed drops compacted tombstones, for about as long as the command has spent skipping them for free.
// That keeps later ranges of the same command from skipping them over and over.
func (r *reading) sweepPassed() {
	if r.writer != nil && r.budget.stale >= skipsPerDrop {
		r.writer.keys.sweep(r.budget.stale / skipsPerDrop)
		r.budget.stale = 0
	}
}

// scan calls visit for the live keys in the range, in key order or in reverse, until visit returns false or the
// budget is exhausted. The caller must check the budget. A nil range means all keys. The tree must not change
// during the scan.
func (r *reading) scan(keys *trivetpb.KeyRange, reverse bool, visit func(c *keyindex.Chain, v *keyindex.Version) bool) {
	defer r.sweepPassed()
	if !reverse {
		r.walk(keys, func(c *keyindex.Chain) bool {
			if !r.charge(c) {
				return false
			}
			v := r.at(c)
			return v == nil || visit(c, v)
		})
		return
	}
	start, end := cast.String(keys.GetStart()), cast.String(keys.GetEnd())
	down := func(c *keyindex.Chain) bool {
		key := c.Key()
		if key < start {
			return false
		}
		if end != "" && key >= end { // Descend includes the end, which is exclusive here
			return true
		}
		if !r.charge(c) {
			return false
		}
		v := r.at(c)
		return v == nil || visit(c, v)
	}
	if end == "" {
		r.tree.Reverse(down)
	} else {
		r.tree.Descend(end, down)
	}
}

// scanAhead is a forward scan with prefetching and no budget, for a visit function that is expensive.
func (r *reading) scanAhead(keys *trivetpb.KeyRange, visit func(c *keyindex.Chain, v *keyindex.Version) bool) {
	var a lookahead
	r.walk(keys, func(c *keyindex.Chain) bool { return !a.add(c) || a.visit(r.at, visit) })
	a.visit(r.at, visit)
}

// lookaheadKeys is the number of keys looked up before the first is visited.
const lookaheadKeys = 16

// lookahead buffers the next chains of a scan, and looks up all their versions before visiting any. They are
// scattered over the heap, so this lets their cache misses overlap, at the cost of a few wasted lookups when
// the scan stops early.
type lookahead struct {
	found [lookaheadKeys]hit
	n     int
}

// add buffers a chain, and reports whether the buffer is full.
func (a *lookahead) add(c *keyindex.Chain) (full bool) {
	a.found[a.n].chain = c
	a.n++
	return a.n == len(a.found)
}

// visit empties the buffer, calling visit for each chain for which at returns a version. It stops and returns
// false if visit does.
func (a *lookahead) visit(at func(*keyindex.Chain) *keyindex.Version, visit func(c *keyindex.Chain, v *keyindex.Version) bool) bool {
	found := a.found[:a.n]
	a.n = 0
	for i := range found {
		found[i].v = at(found[i].chain)
	}
	for i := range found {
		if v := found[i].v; v != nil && !visit(found[i].chain, v) {
			return false
		}
	}
	return true
}

// op executes a validated read-only operation. It does not set the result's revision. op is the value of the
// oneof in trivetpb.Op.
func (r *reading) op(result *trivetpb.Result, op any) *trivetpb.Problem {
	switch op := op.(type) {
	case *trivetpb.Op_Get:
		out := &trivetpb.GetResult{}
		result.Result = &trivetpb.Result_Get{Get: out}
		key := cast.String(op.Get.Key)
		v := r.get(key)
		if v == nil {
			return nil
		}
		r.tracker.note(key, v, r.lastReads)
		out.Item = &trivetpb.Item{}
		// Copy the key, because in a View the caller owns the operation.
		v.Fill(out.Item, string(op.Get.Key))
		return r.budget.item(key, v)
	case *trivetpb.Op_Require:
		if r.get(cast.String(op.Require.Key)) == nil {
			return trivetpb.Problemf(trivetpb.Code_KEY_NOT_FOUND, "the required key does not exist")
		}
		return nil
	case *trivetpb.Op_Range:
		if key, ok := onlyKey(op.Range); ok && r.tracker.tracking() {
			r.tracker.note(key, r.get(key), r.lastReads)
		}
		return r.rangeOp(result, op.Range)
	case *trivetpb.Op_Txn:
		return r.txn(result, op.Txn)
	}
	return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the operation is not read-only")
}

// onlyKey returns the key of a range that can hold no other, at the current revision. That is a get in a transaction
// of the etcd API.
func onlyKey(op *trivetpb.RangeOp) (string, bool) {
	key, ok := strings.CutSuffix(cast.String(op.GetRange().GetEnd()), "\x00")
	return key, ok && key == cast.String(op.GetRange().GetStart()) && op.Revision == 0
}

// readingCommitted returns a reader of the current revision. The caller must hold the store's lock.
func (st *state) readingCommitted(b *budget) reading {
	return reading{
		tree: st.keys.tree, table: &st.keys.table, tombstones: &st.keys.tombstones, indexes: st.indexes.all, lastReads: st.limits.lastReads.Map,
		revision: st.revision, present: st.revision, oldest: st.keys.compactRevision, level: st.Settings.Level, budget: b,
	}
}

// reading returns a reader of the current state, including the command's uncommitted changes.
func (a *applier) reading() reading {
	r := a.readingCommitted(a.budget)
	r.revision, r.writer, r.tracker = a.revision+1, a.state, &a.store.tracker
	return r
}
