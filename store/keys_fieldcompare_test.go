package store

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/store/internal/levels"
)

func documentStore(t testing.TB) *Store {
	s := New()
	apply(t, s, levelEntry(levels.Documents))
	return s
}

func timeCompare(relation trivetpb.Compare_Relation, operand string) *trivetpb.Op {
	c := fieldCompare("d", "/at", relation, operand)
	c.Target = trivetpb.Compare_TIME
	return ifOp(c)
}

// The model is a SQL row with a nullable integer column.
func TestMissingAndNullFieldsBehaveLikeANullableSQLColumn(t *testing.T) {
	s, r := documentStore(t), rand.New(rand.NewPCG(1, 2))
	var isRow bool
	var column *int64
	for range 1000 {
		switch n := r.Int64N(5) - 2; r.IntN(5) {
		case 0:
			do(t, s, oneOf(r, deleteOp("d"), putOp("d", "{")))
			isRow = false
		case 1:
			do(t, s, putOp("d", oneOf(r, `{"a":{}}`, `{"a":{"n": null }}`, `{"a":{},"n":1}`)))
			isRow, column = true, nil
		case 2:
			column = oneOf(r, nil, &n)
			text, _ := json.Marshal(column)
			do(t, s, patchOp("d", fmt.Sprintf(`{"a":{"n":%s}}`, text)))
		default:
			got := do(t, s, patchOp("d", "", &trivetpb.Increment{Field: "/a/n", Delta: n}))
			require.Equal(t, isRow, got.Problem == nil, got.Problem)
			if column != nil {
				n += *column
			}
			if column = &n; isRow {
				require.Equal(t, []int64{n}, got.GetPatch().Sums)
			}
		}
		holds := func(relation trivetpb.Compare_Relation) bool {
			return do(t, s, ifOp(fieldCompare("d", "/a/n", relation, ""))).GetTxn().Succeeded
		}
		require.Equal(t, isRow && column == nil, holds(trivetpb.Compare_IS_NULL))
		require.Equal(t, isRow && column != nil, holds(trivetpb.Compare_IS_NOT_NULL))
	}
	do(t, s, putOp("d", "{}"))
	require.False(t, do(t, s, ifOp(fieldCompare("d", "/n", trivetpb.Compare_EQUAL, "null"))).GetTxn().Succeeded)
	require.NotNil(t, Check(ifOp(fieldCompare("d", "/n", trivetpb.Compare_IS_NULL, "1")), Limits{}))
	require.NotNil(t, Check(ifOp(&trivetpb.Compare{Key: []byte("d"), Relation: trivetpb.Compare_IS_NULL}), Limits{}))
}

func TestTimesCompareAsInstants(t *testing.T) {
	s, r := documentStore(t), rand.New(rand.NewPCG(1, 2))
	draw := func() (time.Time, string) {
		at := time.Date(oneOf(r, 1, 2026, 2026, 9999), 3, 1, r.IntN(2), 0, 0, oneOf(r, 0, 1, 500_000_000), time.UTC).In(time.FixedZone("", 1800*(r.IntN(9)-4)))
		return at, at.Format(`"` + time.RFC3339Nano + `"`)
	}
	for range 300 {
		a, stored := draw()
		b, operand := draw()
		do(t, s, putOp("d", `{"at":`+stored+`}`))
		for relation, want := range map[trivetpb.Compare_Relation]bool{trivetpb.Compare_LESS: a.Before(b), trivetpb.Compare_EQUAL: a.Equal(b), trivetpb.Compare_GREATER: a.After(b)} {
			require.Equal(t, want, do(t, s, timeCompare(relation, operand)).GetTxn().Succeeded, "%s %v %s", stored, relation, operand)
		}
	}
	for _, doc := range []string{`{}`, `{"at":null}`, `{"at":""}`, `{"at":1}`} {
		do(t, s, putOp("d", doc))
		for relation := range trivetpb.Compare_IS_NULL {
			require.Equal(t, relation == trivetpb.Compare_NOT_EQUAL, do(t, s, timeCompare(relation, `"2026-01-01T00:00:00Z"`)).GetTxn().Succeeded)
		}
	}
	require.Contains(t, Check(timeCompare(trivetpb.Compare_LESS, `"today"`), Limits{}).GetDetail(), "RFC 3339")
}

func TestLevel7AllowsNonObjectPatchesAndRefusesNullAndTimeComparisons(t *testing.T) {
	s := dataStore(t)
	p := do(t, s, putOp("d", `{"n":null}`), txnOp(patchOp("d", "", &trivetpb.Increment{Field: "/n", Delta: 1}))).Problem
	require.Equal(t, trivetpb.Code_NOT_A_NUMBER, p.GetCode())
	require.Empty(t, p.Operation+string(p.Key))
	require.Equal(t, "[1]", string(do(t, s, patchOp("d", "[1]"), getOp("d")).GetGet().Item.Value))
	for _, op := range []*trivetpb.Op{timeCompare(trivetpb.Compare_LESS, `"2026-01-01T00:00:00Z"`), ifOp(fieldCompare("d", "/n", trivetpb.Compare_IS_NULL, ""))} {
		refused(t, s, 0, trivetpb.Code_BAD_REQUEST, opCommand(txnOp(op)))
	}
}

func TestPatchMustBeAnObject(t *testing.T) {
	s := documentStore(t)
	do(t, s, putOp("d", "{}"))
	for patch, cause := range map[string]string{" null": "nil map", `"{}"`: "twice", "[]": "RFC 6902", "1": "use a put"} {
		require.Contains(t, Check(txnOp(patchOp("d", patch)), Limits{}).GetDetail(), cause)
		require.Contains(t, do(t, s, patchOp("d", patch)).Problem.GetDetail(), cause)
	}
	require.Nil(t, do(t, s, patchOp("d", "\r\n {}")).Problem)
}

func TestCachedErrorKeepsItsTxnLocationAcrossSnapshot(t *testing.T) {
	s, restored := documentStore(t), New()
	c := under(opCommand(txnOp(touchOp("k"))), "key", "request")
	refused(t, s, 0, trivetpb.Code_KEY_NOT_FOUND, c)
	require.NoError(t, restored.Restore(snapshotOf(t, s)))
	r := at(t, restored, 0, c)
	require.True(t, r.Replayed)
	require.Equal(t, "then[0] k", r.Problem.Operation+" "+string(r.Problem.Key))
}

func TestAMergePatchReplacesNoValueButNullFromItsLevel(t *testing.T) {
	for _, level := range []uint64{levels.MergeTargets - 1, levels.MergeTargets} {
		s := storeAt(t, level)
		for value, replaceable := range map[string]bool{"7": false, "[1]": false, `"{}"`: false, "true": false, " null": true, "\n{}": true} {
			p := do(t, s, putOp("d", value), patchOp("d", `{"a":1}`)).Problem
			code, want := trivetpb.Code_OK, `{"a":1}`
			if !replaceable && level == levels.MergeTargets {
				code, want = trivetpb.Code_NOT_A_DOCUMENT, value
			}
			require.Equal(t, code, p.GetCode(), "level %d: %s", level, value)
			require.JSONEq(t, want, string(do(t, s, getOp("d")).GetGet().Item.Value))
		}
	}
}
