package store

import (
	"slices"
	"strings"

	"trivet/store/internal/keyindex"
	"trivet/store/internal/validate"
	"trivet/trivetpb"
)

// writeIndexes writes the indexes. They precede the keys, so that a reader can rebuild and verify
// them in one pass.
func (v *View) writeIndexes(out *recordWriter) {
	for _, x := range v.rest.indexes {
		out.write(&trivetpb.SnapshotRecord{Record: &trivetpb.SnapshotRecord_Index{Index: &trivetpb.SnapshotIndex{
			Spec: x.spec, State: x.state, Cursor: keyBytes(x.cursor), Failure: x.failure,
			Entries: x.count, Skipped: x.skipped, Bytes: x.bytes, Checksum: x.checksum,
		}}})
	}
}

// indexLoad collects an index's entries while a snapshot is read.
type indexLoad struct {
	// found counts all keys, and must match the record.
	found indexTotals
	// kept has the keys of the new state.
	kept []indexEntry
}

func (in *restReader) addIndex(m *trivetpb.SnapshotIndex) string {
	st := in.rest
	switch {
	case m == nil || validate.AnyUnknown(m.ProtoReflect()) || validate.KnownIndexSpec(m.Spec) != nil || st.settings.Level < LevelData:
		return "an index has an unknown field"
	case checkIndexSpec(m.Spec) != nil:
		return "an index has an invalid definition"
	case len(st.indexes) > 0 && m.Spec.Name <= st.indexes[len(st.indexes)-1].spec.Name:
		return "the indexes are not sorted by name"
	case m.State < 0 || m.State > trivetpb.SnapshotIndex_FAILED, (m.State == trivetpb.SnapshotIndex_FAILED) != (m.Failure != trivetpb.Code_OK),
		len(m.Cursor) > MaxKeyBytes, m.State != trivetpb.SnapshotIndex_READY && !strings.HasPrefix(keyString(m.Cursor), keyString(m.Spec.Prefix)):
		return "an index has an invalid state"
	}
	x := newIndex(m.Spec)
	x.indexStatus = indexStatus{m.State, keyString(m.Cursor), m.Failure, indexTotals{m.Entries, m.Skipped, m.Bytes, m.Checksum}}
	st.indexes, in.indexLoads = append(st.indexes, x), append(in.indexLoads, indexLoad{})
	if checkIndexCount(st.indexes) != nil {
		return "there are too many indexes"
	}
	return ""
}

// indexKey adds a live key to the indexes that cover it, and returns the size of its entries. dropped
// says that a restore deletes the key.
func (in *restReader) indexKey(c *keyindex.Chain, v *keyindex.Version, dropped bool) (bytes uint64) {
	parsed, valid := false, false
	for i, x := range in.rest.indexes {
		if !x.covers(c.Key()) {
			continue
		}
		if !parsed {
			parsed, valid = true, in.rest.document.Parse(v.Bytes())
		}
		load, values := &in.indexLoads[i], x.valuesOf(&in.rest.document, valid)
		bytes -= load.found.bytes
		load.found.add(c.Key(), values, +1)
		bytes += load.found.bytes
		if values != absent && (in.keep == keepAll || in.keep == keepBackup && !dropped) {
			load.kept = append(load.kept, indexEntry{values, c})
		}
	}
	return bytes
}

func (in *restReader) verifyIndexes() error {
	for i, x := range in.rest.indexes {
		if in.indexLoads[i].found != x.indexTotals {
			return corruptf("index %q does not match the documents", x.spec.Name)
		}
		in.rest.totals.indexBytes += x.bytes
	}
	return nil
}

// loadIndexes moves the verified indexes into st, with the entries of the keys that were kept.
func (in *restReader) loadIndexes(st *state) {
	st.indexes, st.totals.indexBytes = in.rest.indexes, 0
	for i, x := range st.indexes {
		kept := in.indexLoads[i].kept
		in.indexLoads[i].kept = nil
		slices.SortFunc(kept, compareEntries)
		x.indexTotals, x.values = indexTotals{}, make(map[*keyindex.Chain]string, len(kept))
		for _, e := range kept {
			x.add(e.chain.Key(), e.values, +1)
			x.values[e.chain] = e.values
			if e.values != unindexable {
				x.entries.Load(e)
			}
		}
		st.totals.indexBytes += x.bytes
	}
}
