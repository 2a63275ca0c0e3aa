package store

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/longtest"
	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

// article is a document in which nil is missing or null. The indexes default Rank to 2.
type article struct {
	Tags   []int  `json:"tags"`
	Author *int   `json:"author,omitempty"`
	Rank   *int   `json:"rank"`
	Pad    string `json:"pad"`
}

func decimalIndex(name string, unique bool, fields ...string) *trivetpb.IndexSpec {
	spec := indexSpec(name, "a/", unique, fields...)
	for _, f := range spec.Fields {
		f.Type, f.Each = trivetpb.IndexField_DECIMAL, f.Field == "/tags"
		if f.Field == "/rank" {
			f.Default = "2"
		}
	}
	return spec
}

func withIndexOptions(t *testing.T) *Store {
	s := storeAt(t, levels.IndexOptions)
	fine(t, s, 0, createIndex(decimalIndex("tags", false, "/tags", "/rank")), opCommand(putOp("a/1", `{"tags":[2,1,2]}`)))
	return s
}

func (a article) values(f *trivetpb.IndexField) []int {
	switch {
	case f.Each:
		return a.Tags
	case f.Default != "":
		return []int{*cmp.Or(a.Rank, new(2))}
	case a.Author != nil:
		return []int{*a.Author}
	}
	return nil
}

func checkRandomQuery(t *testing.T, r *rand.Rand, v *View, spec *trivetpb.IndexSpec, model map[string]article) {
	q, want, fields := IndexQuery{Reverse: r.IntN(2) == 0, Limit: 1 + r.IntN(20)}, slices.Sorted(maps.Keys(model)), spec.Fields
	keep := func(f *trivetpb.IndexField, accept func(int) bool) {
		want = slices.DeleteFunc(want, func(key string) bool { return !slices.ContainsFunc(model[key].values(f), accept) })
	}
	for ; slices.ContainsFunc(fields, (*trivetpb.IndexField).GetEach) || len(fields) > 0 && r.IntN(4) == 0; fields = fields[1:] {
		value := r.IntN(4)
		q.Equal = append(q.Equal, fmt.Append(nil, value))
		keep(fields[0], func(n int) bool { return n == value })
	}
	if len(fields) > 0 && r.IntN(2) == 0 {
		in := r.Perm(5)[:r.IntN(5)]
		q.In = [][]byte{}
		for _, n := range in {
			q.In = append(q.In, fmt.Append(nil, n), fmt.Appendf(nil, `"%d.0"`, n))
		}
		keep(fields[0], func(n int) bool { return slices.Contains(in, n) })
		fields = fields[1:]
	}
	if start, end := r.IntN(3), 1+r.IntN(4); len(fields) > 0 && r.IntN(2) == 0 {
		q.Start, q.End = fmt.Append(nil, start), fmt.Append(nil, end)
		if r.IntN(2) == 0 {
			q.Start, q.StartAfter = nil, fmt.Append(nil, start-1)
		}
		if r.IntN(2) == 0 {
			q.End, q.EndAt = nil, fmt.Append(nil, end-1)
		}
		keep(fields[0], func(n int) bool { return start <= n && n < end })
	}
	for _, f := range slices.Backward(fields) {
		keep(f, func(int) bool { return true })
		slices.SortStableFunc(want, func(a, b string) int { return slices.Compare(model[a].values(f), model[b].values(f)) })
	}
	if q.Reverse {
		slices.Reverse(want)
	}
	count := len(want)
	q.Offset = uint64(r.IntN(2) * r.IntN(count+2))
	for want = want[min(int(q.Offset), count):]; ; {
		page, p := v.Query(spec.Name, q)
		require.Nil(t, p)
		require.EqualValues(t, count, page.Count)
		require.Len(t, page.Items, min(q.Limit, len(want)))
		for _, item := range page.Items {
			require.Equal(t, want[0], item.Key)
			want = want[1:]
		}
		require.Equal(t, len(want) == 0, page.Next == nil)
		if q.After, q.Offset = page.Next, 0; q.After == nil {
			return
		}
	}
}

func TestIndexQueriesMatchTheModel(t *testing.T) {
	r, s, model := rand.New(rand.NewPCG(3, 4)), storeAt(t, Level), map[string]article{}
	specs := []*trivetpb.IndexSpec{
		decimalIndex("plain", false, "/author", "/rank"), decimalIndex("first", false, "/tags", "/author", "/rank"), decimalIndex("middle", false, "/rank", "/tags", "/author"),
	}
	for round := range 40 {
		for range 30 {
			key, a := fmt.Sprint("a/", r.IntN(200)), article{Pad: strings.Repeat("x", r.IntN(2)*reparsedBytes)}
			for range r.IntN(5) {
				a.Tags = append(a.Tags, r.IntN(4))
			}
			for _, field := range []**int{&a.Author, &a.Rank} {
				if n := r.IntN(5); n < 4 {
					*field = &n
				}
			}
			text, _ := json.MarshalIndent(a, "", " ")
			switch r.IntN(10) {
			case 0:
				do(t, s, deleteRangeOp(key, key+"1"))
				maps.DeleteFunc(model, func(k string, _ article) bool { return key <= k && k < key+"1" })
			case 1:
				do(t, s, putOp(key, a.Pad))
				delete(model, key)
			case 2:
				refused(t, s, 0, trivetpb.Code_KEY_NOT_FOUND, opCommand(txnOp(putOp(key, string(text)), patchOp("missing", "{}"))))
			default:
				do(t, s, putOp(key, string(text)))
				model[key] = a
			}
		}
		if round%10 == 9 {
			s = restored(t, s)
		}
		for _, spec := range specs {
			fine(t, s, 0, createIndex(spec))
			for range 10 {
				checkRandomQuery(t, r, view(t, s, 0), spec, model)
			}
		}
		requireDerivedSound(t, s.state)
	}
}

// The alphabet has the bytes that the encoding of a text escapes or ends with, and the highest character.
func TestIndexQueriesWithTextBoundsAndPrefixesMatchTheModel(t *testing.T) {
	r, s := rand.New(rand.NewPCG(7, 8)), storeAt(t, Level)
	word := func() (w string) {
		for range r.IntN(4) {
			w += oneOf(r, "\x00", "\x01", "a", "A", "ÿ", "\U0010ffff")
		}
		return oneOf(r, w, w, w, w, strings.Repeat("a", maxIndexedBytes-30)+w)
	}
	quoted := func(w string) []byte { text, _ := json.Marshal(w); return text }
	model := map[string][]string{}
	for i := range 200 {
		key, a, b := fmt.Sprint("a/", i), word(), oneOf(r, "", "\x00", "\U0010ffff")
		do(t, s, putOp(key, fmt.Sprintf(`{"a":%s,"b":%s}`, quoted(a), quoted(b))))
		model[key] = []string{a, b}
	}
	found := 0
	for name, fold := range map[string]func(string) string{"plain": strings.Clone, "folded": strings.ToLower} {
		spec := indexSpec(name, "a/", false, "/a", "/b")
		spec.Fields[0].FoldAscii = name == "folded"
		fine(t, s, 0, createIndex(spec))
		all := slices.SortedFunc(maps.Keys(model), func(a, b string) int {
			return slices.Compare([]string{fold(model[a][0]), model[a][1], a}, []string{fold(model[b][0]), model[b][1], b})
		})
		v, r := view(t, s, 0), rand.New(rand.NewPCG(9, 10))
		for range 300 {
			q, want := IndexQuery{Limit: 1 + r.IntN(50), Reverse: r.IntN(2) == 0}, slices.Clone(all)
			restrict := func(bound *[]byte, holds func(value, bound string) bool) {
				w := []rune(model[oneOf(r, all...)][0])
				text := string(w[:max(0, len(w)-r.IntN(3))]) + oneOf(r, "", "", "", "\x00", strings.Repeat("a", 2*maxIndexedBytes))
				*bound = quoted(text)
				want = slices.DeleteFunc(want, func(key string) bool { return !holds(fold(model[key][0]), fold(text)) })
			}
			switch r.IntN(4) {
			case 0:
				restrict(&q.Start, func(value, bound string) bool { return value >= bound })
			case 1:
				restrict(&q.StartAfter, func(value, bound string) bool { return value > bound })
			}
			switch r.IntN(4) {
			case 0:
				restrict(&q.End, func(value, bound string) bool { return value < bound })
			case 1:
				restrict(&q.EndAt, func(value, bound string) bool { return value <= bound })
			}
			if r.IntN(2) == 0 {
				restrict(&q.Prefix, strings.HasPrefix)
			}
			if q.Reverse {
				slices.Reverse(want)
			}
			require.Equal(t, fmt.Sprint(want), fmt.Sprint(queryKeys(t, v, name, q)), "%s: %.20q", name, [][]byte{q.Start, q.StartAfter, q.End, q.EndAt, q.Prefix})
			found += min(len(want), 1)
		}
	}
	require.Greater(t, found, 300)
}

func strictIndex(name string, fields ...string) *trivetpb.IndexSpec {
	spec := decimalIndex(name, false, fields...)
	spec.Strict = true
	return spec
}

func withStrictIndex(t *testing.T) *Store {
	s := storeAt(t, levels.Strict)
	fine(t, s, 0, createIndex(strictIndex("tags", "/tags")), opCommand(putOp("a/1", `{"tags":[1]}`)))
	return s
}

func TestStrictIndexNeedsLevel9AndStaysStrictAfterARestore(t *testing.T) {
	s, create, bad := withStrictIndex(t), createIndex(strictIndex("tags", "/tags")), trivetpb.Code_BAD_REQUEST
	require.Contains(t, refused(t, storeAt(t, levels.Strict-1), 0, bad, create).Detail, "strict indexes")

	lax := createIndex(decimalIndex("tags", false, "/tags"))
	refused(t, s, 0, trivetpb.Code_INDEX_CONFLICT, lax)
	require.NotEqual(t, newIndex(lax.GetIndexCreate()).hash(), newIndex(create.GetIndexCreate()).hash())
	unique := decimalIndex("unique", true, "/author")
	fine(t, s, 0, createIndex(unique))
	unique.Strict = true
	require.False(t, fine(t, s, 0, createIndex(unique)).GetIndex().Changed)

	other := storeAt(t, levels.Strict)
	fine(t, other, 0, uploadAll(1, snapshotOf(t, s).Bytes(), 1<<20)...)
	for _, s := range []*Store{s, restored(t, s), other} {
		p := refused(t, s, 0, bad, opCommand(putOp("a/1", tagsUpTo(maxIndexedElements+1))))
		require.Equal(t, trivetpb.Code_NOT_INDEXABLE, p.Reason)
		require.Contains(t, p.Detail, `strict index "tags" rejects key "a/1": field "/tags" must be an array of at most 64`)
	}
}

// The first step of a build ends among the fillers, so it covers the keys up to a/4.
func TestAStrictIndexMatchesTheModel(t *testing.T) {
	longtest.Skip(t)
	const absent, building, ready, failed = -1, trivetpb.SnapshotIndex_BUILDING, trivetpb.SnapshotIndex_READY, trivetpb.SnapshotIndex_FAILED
	r, s := rand.New(rand.NewPCG(11, 12)), storeAt(t, Level)
	for i := range buildStepKeys + 1 {
		do(t, s, putOp(fmt.Sprintf("a/4-%04d", i), "{}"))
	}
	good := []string{`{"tags":[1]}`, `{"tags":[1,2]}`, `{"tags":[]}`, `{"tags":null}`, `{}`, tagsUpTo(maxIndexedElements)}
	bad := []string{`{"tags":[null]}`, `{"tags":1}`, `{"pad":"\ud83d"}`, ``, tagsUpTo(maxIndexedElements + 1)}
	state, model, seen := trivetpb.SnapshotIndex_State(absent), map[string]string{}, map[string]bool{}
	violates := func(key, value string) bool {
		return slices.Contains(bad, value) && (state == ready || state == building && key <= "a/4")
	}
	build := func(to trivetpb.SnapshotIndex_State) {
		state = to
		for key, value := range model {
			if violates(key, value) {
				state = failed
			}
		}
		seen[fmt.Sprint(to, " ends ", state)] = true
	}
	for step := range 600 {
		switch n := r.IntN(40); {
		case n < 3:
			fine(t, s, 0, createIndex(strictIndex("x", "/tags")))
			if state == absent || state == failed {
				build(building)
			}
		case n < 6:
			for s.Building() {
				fine(t, s, 0, expire())
			}
			if state == building {
				build(ready)
			}
		case n < 7:
			fine(t, s, 0, dropIndex("x"))
			state = absent
		case n < 8:
			s = restored(t, s)
		default:
			written, rejected := map[string]string{}, false
			var ops []*trivetpb.Op
			for _, i := range r.Perm(6)[:1+r.IntN(2)] {
				key, value := fmt.Sprint("a/", i+2), oneOf(r, oneOf(r, good, good, good, good, bad)...)
				ops, written[key], rejected = append(ops, putOp(key, value)), value, rejected || violates(key, value)
			}
			if rejected {
				require.Equal(t, trivetpb.Code_NOT_INDEXABLE, refused(t, s, 0, trivetpb.Code_BAD_REQUEST, opCommand(txnOp(ops...))).Reason)
				seen[fmt.Sprint(state, " rejects")] = true
			} else {
				fine(t, s, 0, opCommand(txnOp(ops...)))
				maps.Copy(model, written)
			}
		}
		v := view(t, s, 0)
		if info, exists := v.Index("x"); exists || state != absent {
			require.Equal(t, state, info.State, "step %d", step)
			require.Zero(t, info.Skipped)
		}
		if state == ready {
			want := slices.DeleteFunc(slices.Sorted(maps.Keys(model)), func(key string) bool { return !strings.ContainsAny(model[key], "1") })
			require.Equal(t, fmt.Sprint(want), fmt.Sprint(queryKeys(t, v, "x", IndexQuery{Equal: [][]byte{[]byte("1")}})), "step %d", step)
		}
	}
	requireDerivedSound(t, s.state)
	require.Len(t, seen, 6, "each step of a build succeeds and fails, and both states reject a write")
}

func tagsUpTo(n int) string {
	text, _ := json.Marshal(rand.Perm(n))
	return `{"tags":` + string(text) + `}`
}

func TestInvalidIndexOptionsAndQueriesAreRejected(t *testing.T) {
	s, bad := storeAt(t, Level), trivetpb.Code_BAD_REQUEST
	for _, field := range []string{"/tags", "/rank"} {
		c := createIndex(decimalIndex("x", false, field))
		refused(t, dataStore(t), 0, bad, c)
	}
	require.Contains(t, refused(t, s, 0, bad, createIndex(decimalIndex("x", false, "/tags", "/tags"))).Detail, "only one")
	spec := decimalIndex("x", true, "/tags", "/rank")
	fine(t, s, 0, createIndex(spec))
	for _, spec.Fields[1].Default = range []string{"null", `"two"`, "[2]", "{", "2." + strings.Repeat("0", maxIndexedBytes)} {
		require.Contains(t, refused(t, s, 0, bad, createIndex(spec)).Detail, "the default")
	}
	spec.Fields[1].Default = "3"
	require.NotContains(t, refused(t, s, 0, trivetpb.Code_INDEX_CONFLICT, createIndex(spec)).Detail, "drop")
	spec.Fields[1].Default = `"2.0"`
	require.False(t, fine(t, s, 0, createIndex(spec)).GetIndex().Changed)

	wide := decimalIndex("wide", true, "/tags")
	wide.Fields[0].Default, wide.Fields = "7", append(wide.Fields, &trivetpb.IndexField{Field: "/pad"})
	fine(t, s, 0, createIndex(wide), opCommand(putOp("a/1", tagsUpTo(maxIndexedElements))), opCommand(putOp("a/2", `{"tags":[99,99]}`)), opCommand(putOp("a/3", `{"pad":""}`)))
	fine(t, s, 0, opCommand(putOp("a/4", `{"tags":[ ],"pad":""}`)))
	for value, why := range map[string]string{
		tagsUpTo(maxIndexedElements + 1): "at most 64", `{"tags":1}`: "an array", `{"tags":[null]}`: "an array", `{"tags":[{"a":[1]}]}`: "an array",
		`{"tags":[98,99],"rank":2}`: "same values", `{"tags":[7],"rank":1,"pad":""}`: "same values",
		`{"rank":1,"pad":"` + strings.Repeat("x", 200) + `",` + tagsUpTo(50)[1:]: "8192 in all",
	} {
		require.Contains(t, refused(t, s, 0, bad, opCommand(putOp("a/5", value))).Detail, why)
	}
	one := [][]byte{[]byte("1")}
	for why, q := range map[string]IndexQuery{
		"each element": {In: one}, "restricts 3": {Equal: one, In: one, End: one[0]}, "cannot be combined": {Equal: one, Offset: 1, After: one[0]},
		"maximum is 1000": {Equal: one, In: slices.Repeat(one, MaxInValues+1)}, "is 10000": {Equal: one, In: one, Offset: maxInOffset + 1},
		`with "start_after"`: {Equal: one, Start: one[0], StartAfter: one[0]}, `with "end_at"`: {Equal: one, End: one[0], EndAt: one[0]},
		`"/rank", which is not a text`: {Equal: one, Prefix: []byte(`"1"`)}, "restricts 4": {Equal: slices.Repeat(one, 3), Prefix: []byte(`""`)},
		"must be a number": {Equal: one, In: [][]byte{[]byte("null")}},
	} {
		_, p := view(t, s, 0).Query("x", q)
		require.Contains(t, p.GetDetail(), why)
	}
}

func TestEachIndexedArrayElementCountsTowardWorkLimits(t *testing.T) {
	s, keys := storeAt(t, levels.IndexOptions), maxDeletedArrayEntries/maxIndexedElements+1
	puts := make([]*trivetpb.Op, keys)
	for i := range puts {
		puts[i] = putOp(fmt.Sprintf("a/%04d", i), tagsUpTo(maxIndexedElements))
	}
	do(t, s, puts...)
	fine(t, s, 0, createIndex(decimalIndex("x", false, "/tags")))
	small := expire()
	small.GetExpire().BuildKeys = 100
	fine(t, s, 0, small)
	require.EqualValues(t, 16+2, s.state.indexes.all[0].documents)
	for s.state.indexes.building() != nil {
		apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{expire()}})
	}
	require.EqualValues(t, maxDeletedArrayEntries, apply(t, s, entryOf(0, deleteRangeOp("a/", "a0")))[0].Problem.GetLimit())
	require.Nil(t, apply(t, s, entryOf(0, deleteRangeOp("a/", "a/01")))[0].Problem)
}

func TestIndexQuotaChargeDoesNotGrowWhenTheFeatureLevelIsRaised(t *testing.T) {
	for _, c := range []struct{ value, pad, before, after int }{{10, 0, 143, 48}, {10, reparsedBytes, 143, 96}, {500, 0, 633, 633}} {
		s := dataStore(t)
		do(t, s, putOp("a/1", fmt.Sprintf(`{"v":"%*s"}%*s`, c.value, "", c.pad, "")))
		plain := s.Stats().Bytes
		fine(t, s, 0, createIndex(indexSpec("v", "a/", false, "/v")))
		charged := func(want int, s *Store) {
			info, _ := view(t, s, 0).Index("v")
			file, err := VerifySnapshot(snapshotOf(t, s))
			require.NoError(t, err)
			require.Equal(t, slices.Repeat([]uint64{uint64(want)}, 4), []uint64{info.Bytes, s.Stats().Bytes - plain, restored(t, s).Stats().Bytes - plain, file.Bytes - plain})
		}
		charged(c.before, s)
		backup := snapshotOf(t, s).Bytes()
		apply(t, s, levelEntry(levels.IndexOptions))
		charged(c.after, s)
		fine(t, s, 0, uploadAll(1, backup, 1<<20)...)
		charged(c.after, s)
		fine(t, s, 0, dropIndex("v"))
		require.Equal(t, plain, s.Stats().Bytes)
	}
}

func TestIndexReportExplainsAFailedBuild(t *testing.T) {
	s, create := dataStore(t), createIndex(indexSpec("e", "u/", true, "/e"))
	for i, value := range append([]string{`{"e":"a"}`, "{}", "{}", "{}", `{"e":"a"}`, `{"e":1}`, `{"e":"c"}`}, slices.Repeat([]string{`{"e":"b"}`}, 12)...) {
		do(t, s, putOp(fmt.Sprintf("u/%02d", i), value))
	}
	fine(t, s, 0, create)
	r, err := view(t, s, 0).ReportIndex(t.Context(), "e", 2)
	require.NoError(t, err)
	incomplete := []OmittedKey{{"u/01", `field "/e" is missing or null`}, {"u/02", `field "/e" is missing or null`}}
	require.Equal(t, IndexReport{
		Total: 19, Skipped: []OmittedKey{{"u/05", `field "/e" must be a string`}}, SkippedCount: 1, Incomplete: incomplete, IncompleteCount: 3, DuplicateCount: 2,
		Duplicates: []DuplicateGroup{{[]string{"u/00", "u/04"}, 2}, {strings.Fields("u/07 u/08 u/09 u/10 u/11 u/12 u/13 u/14 u/15 u/16"), 12}},
	}, r)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = view(t, s, 0).ReportIndex(canceled, "e", 2)
	require.ErrorIs(t, err, context.Canceled)

	do(t, s, deleteRangeOp("u/04", "u0"))
	require.False(t, fine(t, s, 0, create).GetIndex().Changed, "old entries replay as before")
	apply(t, s, levelEntry(levels.IndexOptions))
	require.True(t, fine(t, s, 0, create).GetIndex().Changed)
	require.Equal(t, []string{"u/00"}, queryKeys(t, view(t, s, 0), "e", IndexQuery{}))
	r, err = view(t, s, 0).ReportIndex(t.Context(), "e", 2)
	require.NoError(t, err)
	require.Equal(t, IndexReport{Total: 4, Incomplete: incomplete, IncompleteCount: 3}, r)
}

func TestIndexReportFindsDuplicatesInBoundedMemory(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	for range 200 {
		var numbers, want []uint64
		seen := map[uint64]int{}
		for range r.IntN(100) {
			n := r.Uint64N(1<<r.IntN(8)) - 2
			numbers = append(numbers, n)
			if seen[n]++; seen[n] == 2 {
				want = append(want, n)
			}
		}
		slices.Sort(want)
		require.Equal(t, want, slices.Collect(repeatedIn(slices.Values(numbers), 8)))
	}
}

func TestStrictAndUniqueIndexesRejectADoublyJSONEncodedDocument(t *testing.T) {
	const twice = `"{\"tags\": [1]}"`
	for _, spec := range []*trivetpb.IndexSpec{strictIndex("x", "/tags"), decimalIndex("x", true, "/tags")} {
		old, s := storeAt(t, levels.EncodedTwice-1), storeAt(t, levels.EncodedTwice)
		fine(t, old, 0, createIndex(spec), opCommand(putOp("a/1", twice)))

		fine(t, s, 0, opCommand(putOp("a/stored", twice)), createIndex(spec))
		p := refused(t, s, 0, trivetpb.Code_BAD_REQUEST, opCommand(putOp("a/1", twice)))
		require.Equal(t, trivetpb.Code_NOT_INDEXABLE, p.Reason)
		require.Contains(t, p.Detail, "encoded as JSON twice")
		for _, other := range []string{`"text"`, `"{name}"`, `"{\"other\":1}"`, `7`, `[]`} {
			fine(t, s, 0, opCommand(putOp("a/1", other)))
		}
		fine(t, restored(t, s), 0, opCommand(putOp("a/stored", `{}`)))
	}
}

func TestTheBuildOfAStrictIndexFailsAtADoublyJSONEncodedDocument(t *testing.T) {
	info := func(s *Store) IndexInfo {
		v, err := s.View(0)
		require.NoError(t, err)
		defer v.Close()
		info, _ := v.Index("x")
		return info
	}
	put, lenient := opCommand(putOp("a/1", `"{\"n\":1}"`)), createIndex(decimalIndex("x", false, "/n"))
	for _, spec := range []*trivetpb.IndexSpec{strictIndex("x", "/n"), decimalIndex("x", true, "/n")} {
		old, s := storeAt(t, levels.StrictBuilds-1), storeAt(t, levels.StrictBuilds)
		fine(t, old, 0, put, createIndex(spec))
		require.Equal(t, trivetpb.SnapshotIndex_READY, info(old).State)

		fine(t, s, 0, put, createIndex(spec))
		require.Contains(t, info(restored(t, s)).Error, whyEncodedTwice)
		fine(t, s, 0, lenient)
		require.Equal(t, trivetpb.SnapshotIndex_READY, info(restored(t, s)).State)
		refused(t, s, 0, trivetpb.Code_INDEX_CONFLICT, createIndex(spec))
	}
	old := storeAt(t, levels.StrictBuilds-1)
	fine(t, old, 0, opCommand(putOp("a/1", "text")), createIndex(strictIndex("x", "/n")))
	refused(t, old, 0, trivetpb.Code_INDEX_CONFLICT, lenient)
}

func TestIndexReportListsDoublyJSONEncodedDocumentsFirst(t *testing.T) {
	plain, withDefault := indexSpec("plain", "u/", true, "/e"), indexSpec("default", "u/", false, "/e")
	withDefault.Fields[0].Default = `"none"`
	s := storeAt(t, levels.EncodedTwice)
	for i, value := range []string{`{}`, `"{\"other\":1}"`, `"{\"e\":\"a\"}"`, `{}`, `"{\"e\":\"a\"}"`, `{"e":"b"}`} {
		do(t, s, putOp(fmt.Sprint("u/", i), value))
	}
	fine(t, s, 0, createIndex(plain), createIndex(withDefault))
	const missing = `field "/e" is missing or null`
	all := []OmittedKey{{"u/2", whyEncodedTwice}, {"u/4", whyEncodedTwice}, {"u/0", missing}, {"u/1", missing}, {"u/3", missing}}
	for name, want := range map[string][]OmittedKey{"plain": all, "default": all[:2]} {
		for limit := 1; limit <= len(all)+1; limit++ {
			r, err := view(t, s, 0).ReportIndex(t.Context(), name, limit)
			require.NoError(t, err)
			require.Equal(t, IndexReport{Total: 6, Incomplete: want[:min(limit, len(want))], IncompleteCount: uint64(len(want))}, r, name)
		}
	}
}
