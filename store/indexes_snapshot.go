package store

import (
	"slices"
	"strings"
	"sync"

	"github.com/cespare/xxhash/v2"

	"trivet/internal/jsondoc"
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
	"trivet/store/internal/indextree"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/levels"
	"trivet/store/internal/statehash"
	"trivet/store/internal/validate"
)

// writeIndexes writes the indexes. They precede the keys, so that a reader can rebuild and verify
// them in one pass.
func (v *View) writeIndexes(out *recordWriter) {
	for _, x := range v.indexes {
		out.write(&trivetpb.SnapshotRecord{Record: &trivetpb.SnapshotRecord_Index{Index: &trivetpb.SnapshotIndex{
			Spec: x.spec, State: x.state, Cursor: cast.Bytes(x.cursor), Failure: x.failure,
			Entries: x.count, Skipped: x.skipped, Bytes: x.bytes, Checksum: x.checksum,
		}}})
	}
}

// indexLoad collects an index's entries while a snapshot is read.
type indexLoad struct {
	// kept and dropped are the totals of the keys that the load keeps and drops. Their sum must match the
	// index's record.
	kept, dropped indexTotals
	entries       indextree.Builder
	// foundBytes and restoredBytes are the index's quotaBytes for foundQuotas and restoredQuotas.
	foundBytes, restoredBytes map[string]uint64
}

func (in *nonKeyReader) addIndex(m *trivetpb.SnapshotIndex) string {
	in.backlog.worker.Wait() // a corrupt file may have an index among the keys
	st := in.rest
	waiting := len(m.GetCursor()) == 0 && m.GetState() == trivetpb.SnapshotIndex_BUILDING && st.Settings.Level >= levels.Meter
	switch {
	case m == nil || validate.AnyUnknown(m.ProtoReflect()) || validate.KnownIndexSpec(m.Spec) != nil || st.Settings.Level < levels.Data,
		st.Settings.Level < levels.IndexOptions && slices.ContainsFunc(m.Spec.GetFields(), hasOptions),
		st.Settings.Level < levels.Strict && m.Spec.GetStrict(), st.Settings.Level < levels.SixFields && hasManyFields(m.Spec):
		return "an index has an unknown field"
	case checkIndexSpec(m.Spec) != nil:
		return "an index has an invalid definition"
	case len(st.indexes.all) > 0 && m.Spec.Name <= st.indexes.all[len(st.indexes.all)-1].spec.Name:
		return "the indexes are not sorted by name"
	case m.State < 0 || m.State > trivetpb.SnapshotIndex_FAILED, (m.State == trivetpb.SnapshotIndex_FAILED) != (m.Failure != trivetpb.Code_OK),
		len(m.Cursor) > MaxKeyBytes, m.State != trivetpb.SnapshotIndex_READY && !waiting && !strings.HasPrefix(cast.String(m.Cursor), cast.String(m.Spec.Prefix)):
		return "an index has an invalid state"
	}
	x := newIndex(m.Spec)
	x.indexStatus = indexStatus{m.State, cast.String(m.Cursor), m.Failure, indexTotals{recordedTotals: recordedTotals{m.Entries, m.Skipped, m.Bytes, m.Checksum}}}
	st.indexes.all, in.indexLoads = append(st.indexes.all, x), append(in.indexLoads, indexLoad{foundBytes: map[string]uint64{}, restoredBytes: map[string]uint64{}})
	if checkIndexCount(st.indexes.all) != nil {
		return "there are too many indexes"
	}
	return ""
}

// indexBacklog lets a goroutine index one batch of keys while the reader decodes the next.
type indexBacklog struct {
	keys, spare []loadedKey
	bytes       int
	// stale holds the stale documents that are not merged into keys yet. They are merged because a Builder
	// needs all entries in key order.
	stale []hit
	// While the worker runs, it owns spare, the document, the indexLoads and the indexes' caches.
	worker   sync.WaitGroup
	_        [64]byte // the two goroutines must not write to one cache line
	document jsondoc.Document
	_        [64]byte
}

type loadedKey struct {
	hit
	dropped bool
}

// indexKey adds a live key to the indexes that cover it. dropped says that a restore deletes the key. It
// returns the size of the entries, or 0 if they are indexed in the background, which happens only when no quota
// needs the size.
func (in *snapshotReader) indexKey(c *keyindex.Chain, v *keyindex.Version, dropped bool) (bytes uint64) {
	if len(in.indexLoads) == 0 {
		return 0
	}
	k, b := loadedKey{hit{c, v}, dropped && in.keep == keepBackup}, &in.backlog
	if !in.keepsEntries() || in.bounds.quota != 0 {
		return in.addEntries(k)
	}
	if b.bytes >= 1<<20 { // start before adding k, because the caller still writes to k's version
		in.startBacklog()
	}
	for ; len(b.stale) > 0 && b.stale[0].chain.Key() < c.Key(); b.stale = b.stale[1:] {
		b.keys = append(b.keys, loadedKey{hit: b.stale[0]})
	}
	b.keys, b.bytes = append(b.keys, k), b.bytes+v.ValueLen()+itemOverheadBytes
	return 0
}

func (in *nonKeyReader) keepsEntries() bool {
	return in.keep == keepAll || in.keep == keepBackup
}

func (in *nonKeyReader) startBacklog() {
	b := &in.backlog
	b.worker.Wait()
	b.keys, b.spare, b.bytes = b.spare[:0], b.keys, 0
	b.worker.Go(func() {
		for _, k := range b.spare {
			in.addEntries(k)
		}
	})
}

func (in *nonKeyReader) addEntries(k loadedKey) (bytes uint64) {
	source, level := indexSource{version: k.v, document: &in.backlog.document}, in.rest.Settings.Level
	if !in.keepsEntries() {
		source.scratch = &in.values
	}
	for i, x := range in.rest.indexes.all {
		if !x.covers(k.chain.Key()) {
			continue
		}
		load, held := &in.indexLoads[i], source.compute(x)
		load.chargeQuotas(in.rest.limits.quotas, x, k, held)
		in.countChildEntries(x, k, held)
		if k.dropped {
			load.dropped.add(x.indexDefinition, k.chain.Key(), held, +1)
			continue
		}
		bytes -= load.kept.charge(level)
		load.kept.add(x.indexDefinition, k.chain.Key(), held, +1)
		bytes += load.kept.charge(level)
		if in.keepsEntries() {
			for values := range x.entriesIn(held.values) {
				load.entries.Add(indextree.Entry{Values: values, Chain: k.chain})
			}
			if held.cached {
				x.cached[k.chain] = held.values
			}
		}
	}
	return bytes
}

func (load *indexLoad) chargeQuotas(quotas prefixQuotas, x *index, k loadedKey, held indexed) {
	key := k.chain.Key()
	for i := range quotas {
		if q := &quotas[i]; q.Indexes && strings.HasPrefix(key, q.Prefix) {
			bytes := x.entryBytes(key, held)
			load.foundBytes[q.Prefix] += bytes * cast.Bit(q.counts(key))
			load.restoredBytes[q.Prefix] += bytes * cast.Bit(!k.dropped)
		}
	}
}

func (in *nonKeyReader) verifyIndexes() error {
	in.backlog.worker.Wait()
	for _, k := range in.backlog.keys {
		in.addEntries(k)
	}
	for _, k := range in.backlog.stale {
		in.addEntries(loadedKey{hit: k})
	}
	for i, x := range in.rest.indexes.all {
		k, d := in.indexLoads[i].kept, in.indexLoads[i].dropped
		if x.recordedTotals != (recordedTotals{k.count + d.count, k.skipped + d.skipped, k.bytes + d.bytes, k.checksum + d.checksum}) {
			return corruptf("index %q does not match the documents", x.spec.Name)
		}
		x.packedBytes = k.packedBytes + d.packedBytes
		load := &in.indexLoads[i]
		for j, q := range in.foundQuotas {
			in.foundQuotas[j].UsedBytes += load.foundBytes[q.Prefix]
			in.restoredQuotas[j].UsedBytes += load.restoredBytes[q.Prefix]
		}
		if x.quotaBytes = load.foundBytes; in.keep == keepBackup {
			x.quotaBytes = load.restoredBytes
		}
	}
	in.rest.chargeIndexes()
	return nil
}

// indexSorters is how many indexes are sorted at once. Each needs 32 bytes per entry.
const indexSorters = 2

// loadIndexes moves the verified indexes into st, with the entries of the keys that were kept.
func (in *nonKeyReader) loadIndexes(st *state) {
	st.indexes.all = in.rest.indexes.all
	var sorting sync.WaitGroup
	for first := range min(indexSorters, len(st.indexes.all)) {
		sorting.Go(func() {
			for i := first; i < len(st.indexes.all); i += indexSorters {
				st.indexes.all[i].indexTotals, st.indexes.all[i].entries = in.indexLoads[i].kept, in.indexLoads[i].entries.Tree()
			}
		})
	}
	sorting.Wait()
	st.chargeIndexes()
}

// loadHeapBytes estimates the temporary memory for loading the indexes of a state with this many keys.
func (room *indexRoom) loadHeapBytes(keys uint64) (bytes uint64) {
	// sortHeapBytes is the memory that an index entry needs beyond its charge while the index is sorted. For
	// one entry per key, the slack in itemOverheadBytes covers half of it.
	const sortHeapBytes = 24
	sorted := make([]uint64, indexSorters)
	for _, x := range room.all {
		sorted = append(sorted, x.count-min(x.count, keys)/2)
	}
	slices.Sort(sorted)
	for _, entries := range sorted[len(sorted)-indexSorters:] {
		bytes += entries * sortHeapBytes
	}
	return bytes
}

// mixIndexes hashes a seed together with what decides which entries the keys have.
func (in *nonKeyReader) mixIndexes(seed uint64) uint64 {
	context := statehash.Mix(0, seed, uint64(len(in.rest.indexes.all)))
	for _, x := range in.rest.indexes.all {
		spec, _ := x.spec.MarshalVT() // cannot fail, because the spec was decoded from the file
		context = statehash.Mix(0, context, xxhash.Sum64(spec), uint64(x.state), statehash.OfText(x.cursor))
	}
	return context
}
