package trivetpb

import (
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func putResult(put *PutResult) *Result { return &Result{Revision: 300, Result: &Result_Put{Put: put}} }

func txnResult(results ...*Result) *Result {
	return &Result{Revision: 7, Result: &Result_Txn{Txn: &TxnResult{Succeeded: len(results)%2 == 0, Results: results}}}
}

// The state machine charges for these bytes, so any difference would make members of two releases diverge.
func TestAppendPlainMatchesGeneratedCode(t *testing.T) {
	plain := []*Result{{Result: &Result_Put{Put: &PutResult{}}}, putResult(&PutResult{Version: 1, Created: true})}
	for _, n := range []int64{0, 1, -1, 64, math.MaxInt64, math.MinInt64} {
		plain = append(plain, putResult(&PutResult{Version: uint64(n)}), &Result{Revision: uint64(n), Result: &Result_Add{Add: &AddResult{Value: n}}})
	}
	each := slices.Clone(plain)
	for n := range len(each) {
		plain = append(plain, txnResult(each[:n]...), txnResult(txnResult(each[n:]...), each[n]))
	}
	for _, r := range append(plain, txnResult(slices.Repeat(each, 200)...)) {
		got, ok := r.AppendPlain([]byte("before"))
		require.True(t, ok, r)
		require.Equal(t, append([]byte("before"), encoded(t, r)...), got)
	}
}

func TestAppendPlainDeclinesAllButBarePutAddAndTxnResults(t *testing.T) {
	unknown, put := []byte{15 << 3, 1}, putResult(&PutResult{Version: 1})
	for _, r := range []*Result{
		{}, putResult(nil), putResult(&PutResult{Prev: &Item{}}), putResult(&PutResult{unknownFields: unknown}),
		{Result: put.Result, Problem: &Problem{}}, {Result: put.Result, Replayed: true}, {Result: put.Result, unknownFields: unknown},
		{Result: &Result_Add{}}, {Result: &Result_Add{Add: &AddResult{unknownFields: unknown}}},
		{Result: &Result_Txn{}}, {Result: &Result_Txn{Txn: &TxnResult{unknownFields: unknown}}}, txnResult(nil),
		{Result: &Result_Get{Get: &GetResult{}}}, {Result: &Result_Delete{Delete: &DeleteResult{}}},
	} {
		for _, r := range []*Result{r, txnResult(put, r, put), txnResult(txnResult(r))} {
			got, ok := r.AppendPlain([]byte("before"))
			require.False(t, ok)
			require.Equal(t, "before", string(got))
		}
	}
}
