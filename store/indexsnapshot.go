package store

import (
	"slices"
	"strings"
	"sync"

	"trivet/store/internal/indextree"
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
	// kept and entries have the keys of the new state.
	kept    indexTotals
	entries indextree.Builder
}

func (in *restReader) addIndex(m *trivetpb.SnapshotIndex) string {
	st := in.rest
	switch {
	case m == nil || validate.AnyUnknown(m.ProtoReflect()) || validate.KnownIndexSpec(m.Spec) != nil || st.settings.Level < LevelData,
		st.settings.Level < levelIndexOptions && slices.ContainsFunc(m.Spec.GetFields(), hasOptions):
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
	x.indexStatus = indexStatus{m.State, keyString(m.Cursor), m.Failure, indexTotals{recordedTotals: recordedTotals{m.Entries, m.Skipped, m.Bytes, m.Checksum}}}
	st.indexes, in.indexLoads = append(st.indexes, x), append(in.indexLoads, indexLoad{})
	if checkIndexCount(st.indexes) != nil {
		return "there are too many indexes"
	}
	return ""
}

// indexKey adds a live key to the indexes that cover it, and returns the size of its entries. dropped
// says that a restore deletes the key.
func (in *restReader) indexKey(c *keyindex.Chain, v *keyindex.Version, dropped bool) (bytes uint64) {
	source, level := indexSource{version: v, document: &in.rest.document}, in.rest.settings.Level
	for i, x := range in.rest.indexes {
		if !x.covers(c.Key()) {
			continue
		}
		load, held := &in.indexLoads[i], source.compute(x)
		bytes -= load.found.charge(level)
		load.found.add(x.indexDefinition, c.Key(), held, +1)
		bytes += load.found.charge(level)
		if in.keep == keepAll || in.keep == keepBackup && !dropped {
			load.kept.add(x.indexDefinition, c.Key(), held, +1)
			for values := range x.entriesIn(held.values) {
				load.entries.Add(indextree.Entry{Values: values, Chain: c})
			}
			if held.cached {
				x.cached[c] = held.values
			}
		}
	}
	return bytes
}

func (in *restReader) verifyIndexes() error {
	for i, x := range in.rest.indexes {
		found := in.indexLoads[i].found
		if found.recordedTotals != x.recordedTotals {
			return corruptf("index %q does not match the documents", x.spec.Name)
		}
		x.indexTotals = found
	}
	in.rest.chargeIndexes()
	return nil
}

// loadIndexes moves the verified indexes into st, with the entries of the keys that were kept.
func (in *restReader) loadIndexes(st *state) {
	st.indexes = in.rest.indexes
	const sorters = 2 // each needs 32 bytes per entry
	var sorting sync.WaitGroup
	for first := range min(sorters, len(st.indexes)) {
		sorting.Go(func() {
			for i := first; i < len(st.indexes); i += sorters {
				st.indexes[i].indexTotals, st.indexes[i].entries = in.indexLoads[i].kept, in.indexLoads[i].entries.Tree()
			}
		})
	}
	sorting.Wait()
	st.chargeIndexes()
}
