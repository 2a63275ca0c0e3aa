package client

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
)

// For any input, decoding into a call's preallocated storage matches the generated decoder, and leaves nothing
// of an earlier result.
func FuzzResults(f *testing.F) {
	add := func(results ...*trivetpb.Result) {
		body, err := (&trivetpb.BatchResponse{Revision: 9, Results: results}).MarshalVT()
		require.NoError(f, err)
		f.Add(body)
	}
	item := &trivetpb.Item{Key: []byte("k"), Value: []byte("v"), CreateRevision: 1, ModRevision: 2, Version: 3, Lease: 4}
	get := &trivetpb.Result{Revision: 8, Result: &trivetpb.Result_Get{Get: &trivetpb.GetResult{Item: item}}}
	put := &trivetpb.Result{Revision: 7, Replayed: true, Result: &trivetpb.Result_Put{Put: &trivetpb.PutResult{Version: 3, Created: true, Prev: item}}}
	plain := &trivetpb.Result{Revision: 7, Result: &trivetpb.Result_Put{Put: &trivetpb.PutResult{Version: 1, Created: true}}}
	add(get, plain, &trivetpb.Result{Revision: 7, Result: &trivetpb.Result_Txn{Txn: &trivetpb.TxnResult{Results: []*trivetpb.Result{plain, put, plain}}}})
	add(get, put)
	add(put, get)
	add(&trivetpb.Result{Revision: 8, Result: &trivetpb.Result_Get{Get: &trivetpb.GetResult{}}}, &trivetpb.Result{Revision: 7})
	add(&trivetpb.Result{Problem: &trivetpb.Problem{Code: 3}}, &trivetpb.Result{Result: &trivetpb.Result_Add{Add: &trivetpb.AddResult{Value: 1}}})
	txn := &trivetpb.Result{Revision: 7, Replayed: true, Result: &trivetpb.Result_Txn{Txn: &trivetpb.TxnResult{Succeeded: true, Results: []*trivetpb.Result{
		put, get, put, {Result: &trivetpb.Result_Add{Add: &trivetpb.AddResult{Value: 1}}}, put, {Revision: 3, Problem: &trivetpb.Problem{Code: 3}},
	}}}}
	add(get, put, &trivetpb.Result{Result: &trivetpb.Result_Txn{Txn: &trivetpb.TxnResult{Results: []*trivetpb.Result{
		{Result: &trivetpb.Result_Put{Put: &trivetpb.PutResult{Version: 1}}}, {Result: &trivetpb.Result_Get{Get: &trivetpb.GetResult{}}}, {},
	}}}})
	add(get, put, &trivetpb.Result{Revision: 9, Result: &trivetpb.Result_Txn{Txn: &trivetpb.TxnResult{Succeeded: true, Results: []*trivetpb.Result{txn, put, txn}}}})
	add(txn, put)
	add(get, put, txn)
	add(get, put, put)
	add(get, put, &trivetpb.Result{Result: &trivetpb.Result_Txn{Txn: &trivetpb.TxnResult{Results: []*trivetpb.Result{put}}}})
	add()
	f.Add([]byte{0x40, 0x01, 0x42, 0x00})
	f.Add([]byte{0x0a, 0x01, 0x05, 0x42, 0x00})
	f.Add([]byte{0x42, 0x00, 0x2a, 0x00})
	f.Add([]byte{0x12, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01})
	dirty, err := (&trivetpb.BatchResponse{Results: []*trivetpb.Result{get, put, txn}}).MarshalVT()
	require.NoError(f, err)
	f.Fuzz(func(t *testing.T, body []byte) {
		calls := []*call{{kind: getCall, key: "k"}, {kind: putCall}, {kind: txnCall}}
		b := &batch{calls: calls}
		_, _, err := b.results(dirty, 3)
		require.NoError(t, err)
		var want trivetpb.BatchResponse
		wrong := want.UnmarshalVT(body)
		alone := &call{kind: txnCall}
		if res := alone.decode(body); res != nil && !hasField(body, 2) {
			w := &trivetpb.Result{}
			require.NoError(t, w.UnmarshalVT(body))
			require.True(t, proto.Equal(w, res), "%v\nand not %v", res, w)
		}
		_, got, err := b.results(body, min(len(want.Results), 3))
		if err != nil || wrong != nil {
			return
		}
		for i, res := range got {
			require.True(t, proto.Equal(known(t, want.Results[i]), known(t, res)), "%v\nand not %v", res, want.Results[i])
		}
	})
}

// A field with the wrong wire type is an error, not an empty value or lease 0.
func TestItemsWithWrongWireTypesAreMalformed(t *testing.T) {
	item, err := (&trivetpb.Item{Key: []byte("k"), Value: []byte("v"), CreateRevision: 1, ModRevision: 2, Version: 3}).MarshalVT()
	require.NoError(t, err)
	for field := range byte(7) {
		for _, more := range [][]byte{{0, 7}, {2, 1, 'k'}, {5, 1, 2, 3, 4}} { // a wire type, and what follows its tag
			more[0] |= (field + 1) << 3
			wrong := slices.Concat(item, more)
			result := append([]byte{1 << 3, 9, 5<<3 | 2, byte(len(wrong) + 2), 1<<3 | 2, byte(len(wrong))}, wrong...)
			valid := new(trivetpb.Result).UnmarshalVT(result) == nil
			require.Equal(t, valid, (&call{kind: getCall, key: "k"}).decode(result) != nil, "%x", more)
		}
	}
}

// known returns a copy without the fields of a later version.
func known(t *testing.T, r *trivetpb.Result) *trivetpb.Result {
	data, err := r.MarshalVT()
	require.NoError(t, err)
	without := &trivetpb.Result{}
	if (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(data, without) != nil {
		return r // a string that is not valid UTF-8
	}
	return without
}

// Decoding gets and puts allocates only the values, which belong to the callers.
func TestDecodingGetAndPutResultsAllocatesOnlyValues(t *testing.T) {
	item := &trivetpb.Item{Key: []byte("k"), Value: []byte("v"), CreateRevision: 1, ModRevision: 2, Version: 3}
	put := &trivetpb.Result{Revision: 7, Result: &trivetpb.Result_Put{Put: &trivetpb.PutResult{Version: 1, Created: true}}}
	body, err := (&trivetpb.BatchResponse{Results: []*trivetpb.Result{
		{Revision: 8, Result: &trivetpb.Result_Get{Get: &trivetpb.GetResult{Item: item}}},
		{Revision: 8, Result: &trivetpb.Result_Get{Get: &trivetpb.GetResult{}}},
		put,
	}}).MarshalVT()
	require.NoError(t, err)
	b := &batch{calls: []*call{{kind: getCall, key: "k"}, {kind: getCall, key: "k"}, {kind: putCall}}}
	var results []*trivetpb.Result
	require.EqualValues(t, 1, testing.AllocsPerRun(10, func() { _, results, err = b.results(body, len(b.calls)) }))
	require.NoError(t, err)
	clear(body)
	require.True(t, proto.Equal(item, results[0].GetGet().GetItem()))
}
