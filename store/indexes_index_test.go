package store

import (
	"bytes"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/jsondoc"
	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/statehash"
)

func indexSpec(name, prefix string, unique bool, fields ...string) *trivetpb.IndexSpec {
	spec := &trivetpb.IndexSpec{Name: name, Prefix: []byte(prefix), Unique: unique}
	for _, f := range fields {
		spec.Fields = append(spec.Fields, &trivetpb.IndexField{Field: f})
	}
	return spec
}

func createIndex(spec *trivetpb.IndexSpec) *trivetpb.Command {
	return &trivetpb.Command{Command: &trivetpb.Command_IndexCreate{IndexCreate: spec}}
}

func dropIndex(name string) *trivetpb.Command {
	return &trivetpb.Command{Command: &trivetpb.Command_IndexDrop{IndexDrop: &trivetpb.IndexDrop{Name: name}}}
}

// queryKeys returns the keys of all pages.
func queryKeys(t testing.TB, v *View, name string, q IndexQuery) (keys []string) {
	for {
		page, p := v.Query(name, q)
		require.Nil(t, p)
		for _, item := range page.Items {
			keys = append(keys, item.Key)
		}
		if q.After = page.Next; q.After == nil {
			return keys
		}
	}
}

// requireDerivedSound compares the indexes, queues and TTL count with a rebuild.
func requireDerivedSound(t require.TestingT, st *state) {
	again := newState()
	again.keys.tree, again.keys.table, again.Settings = st.keys.tree, st.keys.table, st.Settings
	again.limits.quotas = slices.Clone(st.limits.quotas)
	for _, x := range st.indexes.all {
		rebuilt := newIndex(x.spec)
		var d jsondoc.Document
		st.keys.tree.Scan(func(c *keyindex.Chain) bool {
			if v := c.Newest(); v.Live() && x.covers(c.Key()) {
				source := indexSource{version: v, document: &d}
				again.setEntries(rebuilt, c, indexed{}, source.compute(x))
			}
			return true
		})
		btrees.Of(st.indexes.stale.Map).Scan(func(key string, stale staleDocument) bool {
			if x.covers(key) {
				source := indexSource{version: stale.version, document: &d}
				again.setEntries(rebuilt, stale.chain, indexed{}, source.compute(x))
			}
			return true
		})
		for _, q := range st.limits.quotas {
			require.Equal(t, rebuilt.quotaBytes[q.Prefix], x.quotaBytes[q.Prefix], "index %q in the quota of %q", x.spec.Name, q.Prefix)
		}
		require.Equal(t, rebuilt.indexTotals, x.indexTotals)
		want, got, same := rebuilt.entries.Cursor(), x.entries.Cursor(), rebuilt.entries.Len() == x.entries.Len()
		for i := range x.entries.Len() {
			same = same && want.At(i) == got.At(i) // the same chain, so the key tree keeps it alive
		}
		require.True(t, same && maps.Equal(rebuilt.cached, x.cached), x.spec.Name)
		require.True(t, x.frozen == nil || x.frozen.indexStatus == x.indexStatus)
	}
	btrees.Of(st.leases.byID.Map).Scan(func(_ uint64, l lease) bool { again.totals.ttls += int(cast.Bit(l.own)); return true })
	require.Equal(t, []uint64{again.totals.indexBytes, uint64(again.totals.ttls)}, []uint64{st.totals.indexBytes, uint64(st.totals.ttls)})
	again.loadQueues()
	require.Equal(t, btrees.Of(&again.queues.byName).Len(), btrees.Of(&st.queues.byName).Len())
	require.Equal(t, fmt.Sprint(again.queues.retaining.All()), fmt.Sprint(st.queues.retaining.All()))
	btrees.Of(&again.queues.byName).Scan(func(name string, want *queue) bool {
		q, _ := btrees.Of(&st.queues.byName).Get(name)
		require.Equal(t, want.keys, q.keys)
		require.Equal(t, want.dump(), q.dump(), name)
		return true
	})
}

func TestIndexQueries(t *testing.T) {
	s := dataStore(t)
	spec := indexSpec("price", "i/", false, "/kind", "/price")
	spec.Fields[1].Type = trivetpb.IndexField_DECIMAL
	fine(t, s, 0, createIndex(spec))
	for key, fields := range map[string]string{"a": `"book","price":9.99`, "b": `"book","price":"10"`, "c": `"book","price":1e1`, "d": `"book","price":20`,
		"e": `"books","price":10`, "f": `"boo","price":10`, "g": `"book"`, "h": `"` + strings.Repeat("x", 1100) + `","price":1`} {
		do(t, s, putOp("i/"+key, `{"kind":`+fields+`}`))
	}
	v := view(t, s, 0)
	do(t, s, deleteOp("i/b"), putOp("i/a", "{}"))
	book := [][]byte{[]byte(`"book"`)}
	for want, q := range map[string]IndexQuery{
		"fabcde": {}, "abcd": {Equal: book}, "bc": {Equal: append(book, []byte("10.0"))}, "abc": {Equal: book, End: []byte("20")},
		"bcd": {Equal: book, Start: []byte("10")}, "e": {Start: []byte(`"book\u0000"`)}, "": {Equal: book, Start: []byte("20"), End: []byte("10")},
	} {
		for _, q.Limit = range []int{0, 1} {
			q.Reverse = false
			forward := queryKeys(t, v, "price", q)
			require.Equal(t, want, strings.ReplaceAll(strings.Join(forward, ""), "i/", ""))
			q.Reverse = true
			slices.Reverse(forward)
			require.Equal(t, forward, queryKeys(t, v, "price", q))
		}
	}
	page, _ := v.Query("price", IndexQuery{Equal: book, Limit: 2})
	require.Equal(t, []string{"i/c", "i/d"}, queryKeys(t, view(t, restored(t, s), 0), "price", IndexQuery{Equal: book, After: page.Next}), "the position outlives its document")
	fine(t, s, 0, createIndex(indexSpec("kind", "i/", false, "/kind")))
	_, p := view(t, s, 0).Query("kind", IndexQuery{After: page.Next})
	require.Contains(t, p.GetDetail(), `a page of index "kind"`)
	for detail, q := range map[string]IndexQuery{"must be a string": {Start: []byte("1")}, "restricts 3": {Equal: append(book, book...), End: book[0]}, "after": {After: []byte{9}}} {
		_, p := v.Query("price", q)
		require.Contains(t, p.GetDetail(), detail)
	}
}

func TestAnIndexPageIsBounded(t *testing.T) {
	s := dataStore(t)
	fine(t, s, 0, createIndex(indexSpec("a", "k", false, "/a")))
	for _, key := range []string{"k1", "k2"} {
		do(t, s, putOp(key, `{"a":""}`+strings.Repeat(" ", maxPageBytes/2)))
	}
	page, _ := view(t, s, 0).Query("a", IndexQuery{})
	require.Len(t, page.Items, 1)
	require.Equal(t, []string{"k2"}, queryKeys(t, view(t, s, 0), "a", IndexQuery{After: page.Next}))
}

func TestUniqueIndexRejectsDuplicatesButAllowsSwappingValuesInATxn(t *testing.T) {
	s := dataStore(t)
	fine(t, s, 0, createIndex(indexSpec("email", "u/", true, "/e")), opCommand(putOp("u/secret", `{"e":"a"}`)), opCommand(putOp("u/2", `{"e":"b"}`)))
	p := refused(t, s, 0, trivetpb.Code_BAD_REQUEST, opCommand(patchOp("u/2", `{"e":"a"}`)))
	require.Equal(t, []any{trivetpb.Code_NOT_UNIQUE, "email"}, []any{p.Cause(), p.Index})
	require.NotContains(t, p.Detail, "secret")
	for value, why := range map[string]string{"{": "not valid JSON", `{"e":1}`: `"/e" must be a string`, `{"e":"` + strings.Repeat("x", maxIndexedBytes+1) + `"}`: "exceed 1024 bytes"} {
		require.Contains(t, refused(t, s, 0, trivetpb.Code_BAD_REQUEST, opCommand(putOp("u/3", value))).Detail, why)
	}
	fine(t, s, 0, opCommand(txnOp(patchOp("u/2", `{"e":"a"}`), patchOp("u/secret", `{"e":"b"}`))))
}

func TestIndexIsBuiltInStepsAndFailsOverQuota(t *testing.T) {
	s := dataStore(t)
	const keys = 2*buildStepKeys + 500
	for i := range keys {
		do(t, s, putOp(fmt.Sprintf("u/%04d", i), fmt.Sprintf(`{"e":"%d"}`, i)))
	}
	held := fine(t, s, 0, acquire("lock", "", 60_000, 0)).GetLock().Holder.Lease
	fine(t, s, 0, opCommand(leasePut("u/0000", `{"e":"0"}`, held)), createIndex(indexSpec("e", "u/", true, "/e")))
	progress := func(s *Store) string {
		info, _ := view(t, s, 0).Index("e")
		return fmt.Sprint(info.State, info.Entries, info.Scanned, info.Total)
	}
	require.Equal(t, "BUILDING 1000 1000 2500", progress(s))
	_, p := view(t, s, 0).Query("e", IndexQuery{})
	require.Equal(t, trivetpb.Code_INDEX_NOT_READY, p.GetCode())

	other := dataStore(t)
	fine(t, other, 0, uploadAll(1, snapshotOf(t, s).Bytes(), 1<<20)...)
	require.Equal(t, "BUILDING 999 999 2499", progress(other), "a restore drops the lock's key")
	for range 2 {
		deadline, ok := other.NextDeadline()
		require.True(t, ok && deadline == 0, "the leader continues at once")
		fine(t, other, 0, expire())
	}
	require.Equal(t, "READY 2499 2499 2499", progress(other))

	setQuota(t, s, s.Stats().Bytes+1000)
	fine(t, s, 0, expire())
	info, _ := view(t, restored(t, s), 0).Index("e")
	require.Contains(t, info.Error, "quota")
	require.Zero(t, info.Bytes)
}

func TestIndexPrefixCountAndQuotaLimitsAreEnforced(t *testing.T) {
	s := dataStore(t)
	for _, prefix := range []string{"", "p", "pools/a/", "queues/"} {
		refused(t, s, 0, trivetpb.Code_BAD_REQUEST, createIndex(indexSpec("x", prefix, false, "/a")))
	}
	for i := range MaxIndexes {
		if i == maxIndexesPerKey {
			refused(t, s, 0, trivetpb.Code_INDEX_CONFLICT, createIndex(indexSpec("x", "k", false, "/a")))
		}
		require.True(t, fine(t, s, 0, createIndex(indexSpec(fmt.Sprint(i), fmt.Sprint("k", i/maxIndexesPerKey), false, "/a"))).GetIndex().Changed)
	}
	refused(t, s, 0, trivetpb.Code_INDEX_CONFLICT, createIndex(indexSpec("x", "other", false, "/a")))
	refused(t, s, 0, trivetpb.Code_INDEX_CONFLICT, createIndex(indexSpec("0", "k0", true, "/a")))
	require.False(t, fine(t, s, 0, createIndex(indexSpec("0", "k0", false, "/a"))).GetIndex().Changed)
	setQuota(t, s, 1000)
	refused(t, s, 0, trivetpb.Code_QUOTA_EXCEEDED, opCommand(putOp("k0", `{"a":""}`)))
}

// The state hash covers the record, but only a rebuild shows that the record matches the documents.
func TestASnapshotWithAWrongIndexIsCorrupt(t *testing.T) {
	s := fullData(t)
	s.state.indexes.all[0].checksum++
	file := snapshotOf(t, s).Bytes()
	require.ErrorContains(t, New().Restore(bytes.NewReader(file)), `index "all" does not match`)
	_, err := VerifySnapshot(bytes.NewReader(file))
	require.ErrorIs(t, err, ErrSnapshotCorrupt)
}

// BenchmarkIndexedRestore measures what an index on a million documents adds to a restart and to memory.
func BenchmarkIndexedRestore(b *testing.B) {
	const documents = 1_000_000
	s := dataStore(b)
	for i := range documents {
		do(b, s, putOp(fmt.Sprintf("users/%07d", i), fmt.Sprintf(`{"name":"User %d","email":"%x@example.com","active":true}`, i, uint32(statehash.Scramble(uint64(i))))))
	}
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	measure := func(b *testing.B) {
		file, before := snapshotOf(b, s).Bytes(), heap()
		var again *Store
		for b.Loop() {
			again = New()
			require.NoError(b, again.Restore(bytes.NewReader(file)))
		}
		b.ReportMetric((heap()-before)/documents, "B/document")
		runtime.KeepAlive([]any{again, file})
	}
	b.Run("plain", measure)
	apply(b, s, &trivetpb.Entry{Commands: []*trivetpb.Command{createIndex(indexSpec("email", "users/", false, "/email"))}})
	for s.state.indexes.building() != nil {
		apply(b, s, &trivetpb.Entry{Commands: []*trivetpb.Command{expire()}})
	}
	b.Run("indexed", measure)
}

func TestRestoreRebuildsIndexesOverSeveralBatchesOfDocuments(t *testing.T) {
	s := storeAt(t, Level)
	fine(t, s, 0, createIndex(indexSpec("a", "d/", true, "/a")), createIndex(indexSpec("b", "d/", false, "/b")), createIndex(indexSpec("c", "d/1", false, "/a")))
	for i := range 300 {
		do(t, s, putOp(fmt.Sprint("d/", i), fmt.Sprintf(`{"a":"%d","b":"%d"}%*s`, i, i%7, i%2*25_000, "")))
	}
	requireDerivedSound(t, restored(t, s).state)
	fine(t, s, 0, uploadAll(1, snapshotOf(t, s).Bytes(), 1<<20)...)
	requireDerivedSound(t, s.state)
}
