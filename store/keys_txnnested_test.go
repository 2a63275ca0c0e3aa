package store

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// TestStoreMatchesTheModelUnderRandomOperations covers the behavior of nested txns. These tests cover their limits.

// txnsIn wraps an operation in the given number of txns.
func txnsIn(depth int, op *trivetpb.Op) *trivetpb.Op {
	for range depth {
		op = txnOp(op)
	}
	return op
}

func TestNestedTxnLimits(t *testing.T) {
	require.Nil(t, Check(txnsIn(MaxTxnDepth, putOp("k", "v")), Limits{}))
	for _, deeper := range []int{1, 2, 100, 100_000} {
		require.NotNil(t, Check(txnsIn(MaxTxnDepth+deeper, putOp("k", "v")), Limits{}), "%d deeper", deeper)
	}

	few := Limits{MaxTxnOps: 4}
	two := txnOp(getOp("a"), getOp("b"))
	require.Nil(t, Check(txnOp(two, two), few))
	p := Check(txnOp(two, two, txnOp(getOp("c"))), few)
	require.Equal(t, trivetpb.Code_TOO_LARGE, p.GetCode())
	require.EqualValues(t, 4, p.Limit)
}

// Only one branch of a nested txn runs, so both may write the same key. With WriteOnce, no other operation may.
func TestNestedTxnsRejectDuplicateWrites(t *testing.T) {
	either := txnOp(putOp("k", "then"))
	either.GetTxn().Else = []*trivetpb.Op{putOp("k", "else")}
	require.Nil(t, Check(txnOp(either, putOp("l", "")), Limits{WriteOnce: true}))
	for name, other := range map[string]*trivetpb.Op{
		"a put": putOp("k", ""), "an add": addOp("k", 1), "a delete": deleteOp("k"), "a range": deleteRangeOp("j", "l"),
		"a txn": txnOp(putOp("k", "")), "a txn that deletes": txnsIn(3, deleteRangeOp("", "")),
	} {
		for _, txn := range []*trivetpb.Op{txnOp(either, other), txnOp(other, either), txnOp(putOp("a", ""), other, txnsIn(2, either))} {
			require.Equal(t, trivetpb.Code_DUPLICATE_KEY, Check(txn, Limits{WriteOnce: true}).GetCode(), name)
		}
	}
}

// A sorted range over many items returns the first ones in sort order.
func TestSortedRangeAppliesItsLimitAfterSorting(t *testing.T) {
	s := NewOfLevel(Level)
	apply(t, s, levelEntry(Level))
	const keys = 500
	for i := range keys {
		do(t, s, putOp(numbered(i*7%keys), "v"))
	}
	op := rangeOp("", "")
	op.GetRange().Sort, op.GetRange().Descending, op.GetRange().Limit = trivetpb.RangeOp_CREATE_REVISION, true, 3
	r := do(t, s, txnOp(putOp("z", ""), op)).GetTxn().Results[1].GetRange()
	require.Equal(t, []string{"z", numbered((keys - 1) * 7 % keys), numbered((keys - 2) * 7 % keys)}, []string{string(r.Items[0].Key), string(r.Items[1].Key), string(r.Items[2].Key)})
	require.EqualValues(t, keys+1, r.Count)
	require.True(t, r.More)
}

func numbered(i int) string { return fmt.Sprintf("k%04d", i) }
