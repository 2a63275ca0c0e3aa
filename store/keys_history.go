package store

import (
	"trivet/internal/trivetpb"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/ledger"
)

// One entry cuts at most cutBase changes, plus cutPerChange for each that it adds. A backlog, such as after a
// long-lived View closes, thus shrinks without stalling any one entry; tombstones cost most, at 1-2 µs each. An
// Expire command cuts cutByExpire more. The leader proposes one while a backlog remains, so that an idle
// cluster also frees deleted keys, which slow down reads.
const (
	cutBase      = 256
	cutPerChange = 2
	cutByExpire  = 4096
)

// history holds the retained changes.
//
// If C is the compact revision and R the current one, every revision from C to R can be read, and all changes
// from C+1 to R are held with their previous versions. So a watch can resume from C+1. After each entry, C is
// the maximum of:
//
//   - its previous value,
//   - the revisions named by Compact commands,
//   - R - history_revisions,
//   - the last revision committed at or before (clock - history_ms), so that the state of that time can still
//     be read,
//   - the lowest revision after which the changes fit into Settings.HistoryLimit.
//
// C depends only on the log. The memory is freed later; see cut.
type history struct {
	// changes is ordered by revision, then sub, and starts at or before the first change of revision C+1. The
	// parts that Views share stay valid, because changes are only appended, or cut where no View reads.
	changes changeList
	// done is the number of leading changes that are compacted (revision ≤ C) and await cut.
	done int
	// swept is the number of compacted changes that sweep has examined.
	swept int
	// runs maps the revisions from C+1 to R to their commit times: those from runs[i].revision up to the next
	// run were committed at runs[i].clockMS. The clocks strictly increase. The first run may start before C+1.
	// Elements are immutable.
	runs []clockRun
	// bytes is the size of changes[done:]. obsolete is the size of the replaced items and tombstones that those
	// changes keep in memory.
	bytes, obsolete uint64
	// deletes lists the keys that revision C deleted.
	deletes compactDeletes
}

// change is one version with its chain.
type change struct {
	chain *keyindex.Chain
	v     *keyindex.Version
}

type clockRun struct{ revision, clockMS uint64 }

// obsoleteBytes returns the size of the item that a retained change replaced, and of the change itself
// if it is a tombstone.
func obsoleteBytes(keyLen int, v *keyindex.Version) (bytes uint64) {
	if prev := v.Prev(); prev.Live() {
		bytes = itemBytesOf(keyLen, prev)
	}
	if !v.Live() {
		bytes += itemBytesOf(keyLen, v)
	}
	return bytes
}

// fill builds the history from the chains of a loaded snapshot. order locates each version after the compact
// revision.
func (h *history) fill(chains keyindex.Tree, order changeOrder) {
	h.changes = newChangeList(order.len())
	if h.changes.n == 0 {
		return
	}
	chains.Scan(func(c *keyindex.Chain) bool {
		for v := c.Newest(); v != nil && v.Mod > order.compact; v = v.Prev() {
			h.changes.set(order.index(v.Mod, v.Sub), change{c, v}, v.Prev())
			h.bytes += itemBytes(c.Key(), v)
			h.obsolete += obsoleteBytes(len(c.Key()), v)
		}
		return true
	})
}

// commit turns the changes from mark on into the next revision.
func (st *state) commit(mark int) {
	st.revision++
	h := &st.keys.history
	for i := mark; i < h.changes.n; i++ {
		_, bytes, obsolete := h.changes.measure(i)
		h.bytes += bytes
		h.obsolete += obsolete
	}
	if n := len(h.runs); n == 0 || h.runs[n-1].clockMS != st.ClockMS {
		h.runs = append(h.runs, clockRun{st.revision, st.ClockMS})
	}
}

// compact advances the compact revision as the settings require, and cuts up to maxChanges compacted changes.
// It takes amortized constant time per change.
func (st *state) compact(maxChanges int) {
	h := &st.keys.history
	to := st.keys.compactRevision
	if st.revision > st.Settings.HistoryRevisions {
		to = max(to, st.revision-st.Settings.HistoryRevisions)
	}
	if st.ClockMS >= st.Settings.HistoryMS {
		to = max(to, h.lastRevisionAt(st.ClockMS-st.Settings.HistoryMS, st.revision))
	}
	before := h.bytes
	for h.done < h.changes.n {
		revision, bytes, obsolete := h.changes.measure(h.done)
		if revision > to {
			if h.bytes <= st.Settings.HistoryLimit() {
				break
			}
			to = revision
		}
		h.bytes -= bytes
		h.obsolete -= obsolete
		h.done++
	}
	st.keys.compactRevision = to
	st.keys.pins.compacted.Add(before - h.bytes)
	st.noteCompactDeletes()
	// A run is obsolete once the next one starts at or before the first retained revision.
	for len(h.runs) > 1 && h.runs[1].revision <= to+1 {
		h.runs = h.runs[1:]
	}
	if to == st.revision {
		h.runs = nil
	}
	st.keys.cut(maxChanges)
}

// compactTo executes a Compact command. It only raises the compact revision; changes are cut at the end of the
// entry. As in etcd, it fails if that revision is already compacted.
func (st *state) compactTo(revision uint64) *trivetpb.Problem {
	if revision != st.keys.compactRevision {
		if p := retained(revision, st.keys.compactRevision, st.revision); p != nil {
			return p
		}
		st.keys.compactRevision = revision
		return nil
	}
	p := trivetpb.Problemf(trivetpb.Code_COMPACTED, "the history is already compacted to revision %d", revision)
	p.Revision, p.CompactRevision = st.revision, revision
	return p
}

// retained returns a problem unless revision is between oldest and present.
func retained(revision, oldest, present uint64) *trivetpb.Problem {
	switch {
	case revision > present:
		p := trivetpb.Problemf(trivetpb.Code_FUTURE_REVISION, "revision %d is after the current revision, %d", revision, present)
		p.Revision = present
		return p
	case revision < oldest:
		p := trivetpb.Problemf(trivetpb.Code_COMPACTED, "revision %d is before the oldest retained one, %d", revision, oldest)
		p.Revision, p.CompactRevision = present, oldest
		return p
	}
	return nil
}

// canCut reports whether there are changes that cut would drop now.
func (room *keyRoom) canCut() bool {
	h := &room.history
	return h.done > 0 && h.changes.at(0).v.Mod <= room.pins.oldest(room.compactRevision)
}

// lastRevisionAt returns the last revision committed at or before clockMS, or 0 if no retained one was.
func (h *history) lastRevisionAt(clockMS, present uint64) uint64 {
	var last uint64
	for i, run := range h.runs {
		if run.clockMS > clockMS {
			break
		}
		last = present
		if i+1 < len(h.runs) {
			last = h.runs[i+1].revision - 1
		}
	}
	return last
}

// cut frees up to maxChanges changes that no reader needs. For a change of revision m ≤ C, no read at C or
// later can reach the previous version. If the change is a tombstone and still the key's newest version, the
// chain is dropped too.
//
// Open Views need more. A View opened at compact revision C0 follows a version's Prev only if that version is
// newer than C0, and cut never goes beyond the lowest C0 of all open Views. So the writer never clears a Prev
// that a reader loads, and Prev need not be atomic (TestConcurrentReadersSeeConsistentStateWhileEntriesAreApplied checks this under the race
// detector). A dropped chain may remain in a View's tree, where it reads as a missing key; see keyindex.Chain.
func (room *keyRoom) cut(maxChanges int) {
	h := &room.history
	limit := room.pins.oldest(room.compactRevision)
	for ; maxChanges > 0 && h.done > 0 && h.changes.at(0).v.Mod <= limit; maxChanges-- {
		c := h.changes.at(0)
		c.v.ClearPrev()
		h.changes.pop()
		h.done--
		h.swept = max(0, h.swept-1)
		room.dropDeleted(c.chain, c.v)
	}
}

// sweep examines up to maxChanges changes that await cut, and drops the chains of deleted keys. Unlike cut, it
// need not wait for Views: they have their own trees, and the links to older versions stay intact.
func (room *keyRoom) sweep(maxChanges uint64) {
	for h := &room.history; maxChanges > 0 && h.swept < h.done; maxChanges-- {
		c := h.changes.at(h.swept)
		h.swept++
		room.dropDeleted(c.chain, c.v)
	}
}

// dropDeleted drops the chain if v is its newest version and a tombstone. It does nothing if sweep has already
// dropped the chain, even if the key has a new one.
func (room *keyRoom) dropDeleted(c *keyindex.Chain, v *keyindex.Version) {
	if !v.Live() && c.Newest() == v && room.table.Find(c.Key()) == c {
		room.removeTombstone(c)
		room.removeChain(c)
	}
}

// historySteps is how often per retention period an idle cluster advances its compact revision. A busy cluster
// advances it with every entry.
const historySteps = 32

// nextCompaction returns when the oldest retained revision can be compacted, or never if there is none. The time is
// rounded up to a step, so that compacting a busy period takes at most historySteps entries rather than one per
// millisecond.
func (st *state) nextCompaction() uint64 {
	if len(st.keys.history.runs) == 0 {
		return ledger.Never
	}
	at := ledger.After(st.keys.history.runs[0].clockMS, st.Settings.HistoryMS)
	step := max(1, st.Settings.HistoryMS/historySteps)
	if rest := at % step; rest != 0 {
		at = ledger.After(at, step-rest)
	}
	return at
}
