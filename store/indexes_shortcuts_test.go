package store

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// The digests come from release 0.5, which parses both versions of every patched document and looks up every
// unique value. They cover each entry's results, work and state hash, and must never change.
func TestIndexedWritesMatchTheResultsOfEarlierReleases(t *testing.T) {
	for level, want := range map[uint64]string{7: "9c4ba5650b6a8690", 8: "c8aa89bd81b4ece4", 9: "ecd37b0bbf700834"} {
		s, g, digest := storeAt(t, level), indexedWrites{rand.New(rand.NewPCG(level, 1))}, sha256.New()
		for _, spec := range g.specs() {
			apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{createIndex(spec)}})
		}
		outcomes := map[trivetpb.Code]int{}
		for step := range 3000 {
			results := apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{g.command(), g.command()}})
			for _, result := range results {
				encoded, err := result.MarshalVT()
				require.NoError(t, err)
				digest.Write(encoded)
				outcomes[result.Problem.GetReason()]++
			}
			fmt.Fprintln(digest, s.Work(), s.Stats().Hash)
			if step%1000 == 999 { // this derives the entries from the documents again
				require.NoError(t, s.Restore(snapshotOf(t, s)))
			}
		}
		if min(outcomes[trivetpb.Code_NOT_UNIQUE], outcomes[trivetpb.Code_NOT_INDEXABLE]) < 50 {
			t.Errorf("level %d: too few writes were rejected: %v", level, outcomes)
		}
		if got := fmt.Sprintf("%.8x", digest.Sum(nil)); got != want {
			t.Errorf("level %d: the digest is %s, want %s", level, got, want)
		}
	}
}

// indexedWrites generates writes that often collide, and documents on both sides of reparsedBytes.
type indexedWrites struct{ *rand.Rand }

func (g indexedWrites) pick(options ...string) string { return options[g.IntN(len(options))] }

func (indexedWrites) specs() []*trivetpb.IndexSpec {
	specs := []*trivetpb.IndexSpec{
		indexSpec("unique", "d/", true, "/u"), indexSpec("tags", "d/", true, "/tags"), indexSpec("count", "d/", false, "/n"),
		indexSpec("nested", "d/1", false, "/o/n", "/a~1b"), indexSpec("pair", "d/", true, "/a~1b", "/o/s"),
	}
	specs[1].Fields[0].Each = true
	specs[2].Fields[0].Type, specs[3].Fields[0].Type = trivetpb.IndexField_DECIMAL, trivetpb.IndexField_DECIMAL
	return specs
}

func (g indexedWrites) command() *trivetpb.Command {
	switch n := g.IntN(200); {
	case n == 0:
		return dropIndex(g.pick("count", "nested", "pair"))
	case n < 10:
		specs := g.specs()
		return createIndex(specs[g.IntN(len(specs))])
	case n < 50:
		return opCommand(txnOp(g.op(), g.op(), g.op(), g.op()))
	}
	return opCommand(g.op())
}

func (g indexedWrites) op() *trivetpb.Op {
	key := fmt.Sprint("d/", g.IntN(600))
	increment := &trivetpb.Increment{Field: g.pick("/n", "/o/n", "/o/other", "/other", "/a~1b"), Delta: g.Int64N(3)}
	switch n := g.IntN(20); {
	case n == 0:
		return deleteOp(key)
	case n == 1:
		return putOp(key, g.pick(`[{"u":"1"}]`, `1`, `{`, `"{\"u\":\"1\"}"`))
	case n == 2:
		return patchOp(key, g.pick(`[]`, `null`, `"{\"u\":\"1\"}"`))
	case n < 9:
		return putOp(key, g.object(80))
	case n < 11:
		return patchOp(key, "", increment)
	case n < 13:
		return patchOp(key, g.object(15), increment)
	}
	return patchOp(key, g.object(15))
}

// object returns an object that has each member with a probability.
func (g indexedWrites) object(percent int) string {
	var members []string
	for _, m := range [][2]string{
		{g.pick("u", `\u0075`), fmt.Sprintf(`"%s%d"`, g.pick("", "a common prefix"), g.IntN(500))},
		{"tags", fmt.Sprintf(`["%d","%d"]`, g.IntN(4000), g.IntN(4000))},
		{"n", fmt.Sprint(g.IntN(5))},
		{"o", fmt.Sprintf(`{"n":%d,"s":"%d"}`, g.IntN(5), g.IntN(9000))},
		{"a/b", g.pick(`"x"`, `"y"`)},
		{"other", fmt.Sprint(g.IntN(2))},
		{"pad", `"` + strings.Repeat("x", reparsedBytes-g.IntN(160)) + `"`},
	} {
		if g.IntN(20) == 0 {
			m[1] = g.pick("null", "null", "true")
		}
		if g.IntN(100) < percent {
			members = append(members, `"`+m[0]+`":`+m[1])
		}
	}
	return "{" + strings.Join(members, ",") + "}"
}

func TestViewHoldsNoEntriesOfAnIndexThatIsStillBuilding(t *testing.T) {
	s := storeAt(t, Level)
	for i := range buildStepKeys + 1 {
		do(t, s, putOp(fmt.Sprint("d/", i), `{"a":""}`))
	}
	apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{createIndex(indexSpec("a", "d/", false, "/a"))}})
	during := view(t, s, 0)
	require.Zero(t, during.indexes[0].entries.Len())
	require.EqualValues(t, buildStepKeys, during.Indexes()[0].Entries)
	apply(t, s, &trivetpb.Entry{Commands: []*trivetpb.Command{expire()}})
	require.Len(t, queryKeys(t, view(t, s, 0), "a", IndexQuery{}), buildStepKeys+1)
}
