package store

import (
	"slices"
	"strings"

	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/indextree"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
	"trivet/store/internal/statehash"
	"trivet/store/internal/validate"
)

// Removing a document's index entries costs many times as much as deleting its key. From levels.Meter, a
// large delete erases all its keys at one revision, but leaves most entries to background work. Those
// entries, and their documents, are stale. The invariants are:
//
//   - A stale document has entries in exactly the indexes that cover its key. A build, or a count for a
//     quota, therefore first removes the stale documents under its prefix.
//   - The key of a stale document does not exist. A write removes the stale document first.
//   - Queries and unique checks ignore entries whose chain is not live.
//   - Stale entries count toward quotas, but a write that exceeds one is deferred until they are gone.

// defaultEagerWork is the work that a delete spends on removing index entries. The remaining entries become
// stale. It is part of the state machine and must never change.
const defaultEagerWork = EntryWork / 4

// staleDocument keeps alive the chain that its entries point to, which the key tree may have dropped.
type staleDocument struct {
	chain *keyindex.Chain
	// version is the key's last live version.
	version *keyindex.Version
}

func staleHash(key string) uint64 { return statehash.Mix(statehash.Stale, statehash.OfText(key)) }

// eagerWork returns the limit for unindexErased.
func (a *applier) eagerWork() uint64 {
	if a.Settings.Level < levels.Meter {
		return ledger.Never
	}
	return a.store.eagerWork
}

// noteErased records that the current command has deleted a key. unindexErased or leaveStale deals with its entries.
func (room *indexRoom) noteErased(c *keyindex.Chain) {
	if len(room.all) > 0 {
		room.erased = append(room.erased, c)
	}
}

// hasStale reports whether any index has stale entries, and isStale whether a key does.
func (room *indexRoom) hasStale() bool { return room.stale.Len() > 0 }

func (room *indexRoom) isStale(key string) bool {
	_, ok := room.stale.Get(key)
	return ok
}

// unindexErased removes the index entries of the keys that the command has deleted, until it has done about the
// given work. It runs after the last operation, so that a transaction that fails earlier pays nothing. It
// removes the entries in the order of their values, which avoids most cache misses.
func (a *applier) unindexErased(work uint64) {
	if len(a.indexes.erased) == 0 {
		return
	}
	first, start := len(a.indexes.changes), a.budget.work
	keys, entries := 0, uint64(0)
	for ; keys < len(a.indexes.erased) && a.budget.work-start+entries*indexWork < work; keys++ {
		c := a.indexes.erased[keys]
		old := a.oldSource(c.Newest().Prev())
		for _, x := range a.indexes.all {
			if x.covers(c.Key()) {
				change := indexChange{index: x, chain: c, old: old.held(x, c)}
				a.indexes.changes = append(a.indexes.changes, change)
				entries += max(1, x.countEntries(change.old.values))
			}
		}
	}
	changes := a.indexes.changes[first:]
	slices.SortFunc(changes, func(a, b indexChange) int {
		return indextree.Compare(indextree.Entry{Values: a.old.values, Chain: a.chain}, indextree.Entry{Values: b.old.values, Chain: b.chain})
	})
	a.indexes.changes, a.indexes.erased = a.indexes.changes[:first], slices.Delete(a.indexes.erased, 0, keys)
	for _, change := range changes {
		a.changeEntries(change)
	}
}

// unindexErasedUnder is unindexErased for the keys with a prefix, and reports whether there were any.
func (a *applier) unindexErasedUnder(prefix string, work uint64) bool {
	var others []*keyindex.Chain
	a.indexes.erased = slices.DeleteFunc(a.indexes.erased, func(c *keyindex.Chain) bool {
		other := !strings.HasPrefix(c.Key(), prefix)
		if other {
			others = append(others, c)
		}
		return other
	})
	found := len(a.indexes.erased) > 0
	a.unindexErased(work)
	a.indexes.erased = append(a.indexes.erased, others...)
	return found
}

// unindexLastErased removes the index entries of the key that was just erased, and returns the bytes that this frees.
func (a *applier) unindexLastErased() uint64 {
	if len(a.indexes.all) == 0 {
		return 0
	}
	earlier, before := a.indexes.erased[:len(a.indexes.erased)-1], a.totals.indexBytes
	a.indexes.erased = a.indexes.erased[len(earlier):]
	a.unindexErased(ledger.Never)
	a.indexes.erased = earlier
	return before - a.totals.indexBytes
}

// leaveStale leaves the remaining entries of deleted keys to background work. It cannot be undone.
func (a *applier) leaveStale() {
	for _, c := range a.indexes.erased {
		if slices.ContainsFunc(a.indexes.all, func(x *index) bool { return x.covers(c.Key()) }) {
			btrees.Of(a.indexes.stale.Map).Load(c.Key(), staleDocument{c, c.Newest().Prev()}) // Load is fast for ascending keys, which is the usual order
			a.indexes.stale.Frozen = nil
			a.totals.rest += staleHash(c.Key())
		}
	}
	a.indexes.erased = a.indexes.erased[:0]
}

// removeStale removes a stale document and its entries. An undo puts them back.
func (a *applier) removeStale(d staleDocument) {
	a.meter(keyWork)
	key, old := d.chain.Key(), a.oldSource(d.version)
	for _, x := range a.indexes.all {
		if x.covers(key) {
			a.changeEntries(indexChange{index: x, chain: d.chain, old: old.held(x, d.chain)})
		}
	}
	a.indexes.stale.Remove(key)
	a.totals.rest -= staleHash(key)
	a.indexes.removedStale = append(a.indexes.removedStale, d)
}

// removeStaleOf removes the stale document of a key that is about to be created, if there is one.
func (a *applier) removeStaleOf(key string) {
	if d, ok := a.indexes.stale.Get(key); ok {
		a.removeStale(d)
	}
}

// removeStaleUnder removes the stale documents with a prefix until the command's work reaches until, and
// reports whether there were none.
func (a *applier) removeStaleUnder(prefix string, until uint64) (none bool) {
	d, ok := firstStale(a.indexes.stale.Map, prefix)
	for none = !ok; ok && a.budget.work < until; d, ok = firstStale(a.indexes.stale.Map, prefix) {
		a.removeStale(d)
	}
	return none
}

// sweepForSmallIndex removes the stale documents under the prefix of a new index with few keys, because they
// would keep the index from being built and enforced at once. It reports whether the creation can proceed. If
// the command is deferred instead, the removal is not undone.
func (a *applier) sweepForSmallIndex(prefix string) bool {
	if _, ok := firstStale(a.indexes.stale.Map, prefix); !ok {
		return true
	}
	if r := a.reading(); r.count(PrefixRange(cast.Bytes(prefix))) > buildStepKeys {
		return true
	}
	if !a.budget.light {
		a.removeStaleUnder(prefix, a.budget.work+MaxBackgroundWork)
		a.before, a.indexes.changes, a.indexes.removedStale = a.totals, a.indexes.changes[:0], a.indexes.removedStale[:0]
	}
	_, left := firstStale(a.indexes.stale.Map, prefix)
	return !left
}

// sweepStale is the background step that removes stale documents. It starts at the prefix of a pseudo-randomly
// chosen index, so that no index starves.
func (a *applier) sweepStale(until uint64) {
	if n := uint64(len(a.indexes.all)); n > 0 {
		a.removeStaleUnder(a.indexes.all[a.turn()>>32%n].prefix, until)
	}
	a.removeStaleUnder("", until)
}

func firstStale(all *btrees.Map[string, staleDocument], prefix string) (first staleDocument, ok bool) {
	btrees.Of(all).Ascend(prefix, func(key string, d staleDocument) bool {
		first, ok = d, strings.HasPrefix(key, prefix)
		return false
	})
	return first, ok
}

// hasStale reports whether an index may have stale entries.
func (v *View) hasStale(x *index) bool {
	_, ok := firstStale(v.rest.stale, x.prefix)
	return ok
}

// deferIfStale turns an exceeded quota into a deferral while stale entries with its prefix count toward it.
func (room *indexRoom) deferIfStale(prefix string, exceeded *trivetpb.Problem) *trivetpb.Problem {
	if _, ok := firstStale(room.stale.Map, prefix); ok {
		return trivetpb.NewDeferral()
	}
	return exceeded
}

// writeStale writes the stale documents. A reader derives their index entries as it does for live documents.
func (v *View) writeStale(out *recordWriter) {
	m := &trivetpb.SnapshotStale{}
	record := &trivetpb.SnapshotRecord{Record: &trivetpb.SnapshotRecord_Stale{Stale: m}}
	btrees.Of(v.rest.stale).Scan(func(key string, d staleDocument) bool {
		m.Key, m.Value = cast.Bytes(key), d.version.Bytes()
		out.write(record)
		return out.err == nil
	})
}

func (in *nonKeyReader) addStale(m *trivetpb.SnapshotStale) string {
	in.backlog.worker.Wait() // a corrupt file may have a stale document among the keys
	switch {
	case m == nil || validate.HasUnknown(m) || in.rest.Settings.Level < levels.Meter:
		return "a stale document has an unknown field"
	case len(m.Key) > MaxKeyBytes || len(m.Value) > HardMaxValueBytes:
		return "a stale document is too large"
	case cast.String(m.Key) <= in.lastStale:
		return "the stale documents are not sorted by key"
	}
	d := staleDocument{keyindex.NewChain(cast.String(m.Key)), keyindex.NewVersion(nil, 2, 0, keyindex.Numbers{Create: 2, Number: 1}, m.Value)}
	in.lastStale = d.chain.Key()
	in.rest.totals.rest += staleHash(in.lastStale)
	if k := (hit{d.chain, d.version}); in.keep == keepAll {
		in.rest.indexes.stale.Set(in.lastStale, d)
		in.backlog.stale = append(in.backlog.stale, k)
	} else {
		if in.asState {
			in.rest.indexes.stale.Set(in.lastStale, staleDocument{})
		}
		in.addEntries(loadedKey{k, true})
	}
	return ""
}
