package store

import (
	"slices"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// maxCompactDeleteBytes limits the total size of the keys in a compactDeletes, because they are stored in the
// header of a snapshot.
const maxCompactDeleteBytes = 16 << 10

// compactDeletes lists the keys that a compacted revision deleted. etcd clients may watch from the compact
// revision, whose tombstones are gone. The list affects no command, and is not part of the hash.
type compactDeletes struct {
	revision uint64
	keys     [][]byte // never modified
	unknown  bool
}

// noteCompactDeletes records the deletes of a new compact revision, before its changes are cut.
func (st *state) noteCompactDeletes() {
	h := &st.keys.history
	if h.deletes.revision == st.keys.compactRevision || st.keys.compactRevision == 1 {
		return
	}
	d, bytes := compactDeletes{revision: st.keys.compactRevision, unknown: st.Settings.Level < levels.CompactDeletes}, 0
	for i := h.done - 1; i >= 0 && !d.unknown && h.changes.at(i).v.Mod == d.revision; i-- {
		if c := h.changes.at(i); !c.v.Live() {
			d.keys = append(d.keys, []byte(c.chain.Key()))
			if bytes += len(c.chain.Key()); bytes > maxCompactDeleteBytes {
				d.keys, d.unknown = nil, true
			}
		}
	}
	slices.Reverse(d.keys)
	h.deletes = d
}

// compactDeletesOf returns the compactDeletes that a snapshot's header records.
func compactDeletesOf(h *trivetpb.SnapshotHeader) compactDeletes {
	unrecorded := h.Settings.Level < levels.CompactDeletes && h.CompactRevision > 1
	return compactDeletes{h.CompactRevision, h.CompactDeletes, h.CompactDeletesUnknown || unrecorded}
}

// CompactDeletes returns the keys that were deleted at the compact revision, and whether they are known. They
// are unknown if they exceed 16 KiB or were compacted below feature level 7. The keys must not be modified.
func (v *View) CompactDeletes() (keys [][]byte, known bool) {
	if v.rest.deletes.revision != v.stats.CompactRevision { // the compact revision is revision 1 or a revision jump, and deleted nothing
		return nil, true
	}
	return v.rest.deletes.keys, !v.rest.deletes.unknown
}
