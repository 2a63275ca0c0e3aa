package client

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
)

// One call value encodes all transactions, so that each reuses the buffer of the previous one.
func TestTxnIsEncodedAsProtobuf(t *testing.T) {
	put := func(key, value string) *trivetpb.Op {
		return &trivetpb.Op{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{Key: []byte(key), Value: []byte(value)}}}
	}
	exists := &trivetpb.Compare{Key: []byte("k"), Target: trivetpb.Compare_VERSION, Relation: trivetpb.Compare_GREATER}
	steps := []struct {
		name   string
		txn    *Txn
		guards []guard
		want   *trivetpb.TxnOp
	}{
		{"many compares and puts",
			new(Txn).If(slices.Repeat([]Compare{Exists("k")}, 12)...).Then(slices.Repeat([]Op{OpPut("a", []byte("1"))}, 12)...),
			[]guard{{lock: "l", token: 7}},
			&trivetpb.TxnOp{If: slices.Repeat([]*trivetpb.Compare{exists}, 12), Then: slices.Repeat([]*trivetpb.Op{put("a", "1")}, 12)}},
		{"a compare and two puts",
			new(Txn).If(Exists("k")).Then(OpPut("a", []byte("1")), OpPut("b", nil)), nil,
			&trivetpb.TxnOp{If: []*trivetpb.Compare{exists}, Then: []*trivetpb.Op{put("a", "1"), put("b", "")}}},
		{"all that a put and a compare may have",
			new(Txn).If(ValueOf("p").OfPrefix().NotEqual([]byte("v")), LeaseOf("k").LessOrEqual(9)).
				Then(OpPut("a", []byte("1"), WithLease(4), WithPrev()), OpGet("g"), OpPut("b", []byte("2"), WithTTL(time.Second))).
				Else(OpPut("c", []byte("3")), OpAdd("n", -2)), nil,
			&trivetpb.TxnOp{
				If: []*trivetpb.Compare{
					{Range: &trivetpb.KeyRange{Start: []byte("p"), End: []byte("q")}, Target: trivetpb.Compare_VALUE, Relation: trivetpb.Compare_NOT_EQUAL, Value: []byte("v")},
					{Key: []byte("k"), Target: trivetpb.Compare_LEASE, Relation: trivetpb.Compare_LESS_OR_EQUAL, Number: 9},
				},
				Then: []*trivetpb.Op{
					{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{Key: []byte("a"), Value: []byte("1"), Lease: 4, Prev: true}}},
					{Op: &trivetpb.Op_Get{Get: &trivetpb.GetOp{Key: []byte("g")}}},
					{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{Key: []byte("b"), Value: []byte("2"), TtlMs: 1000}}},
				},
				Else: []*trivetpb.Op{put("c", "3"), {Op: &trivetpb.Op_Add{Add: &trivetpb.AddOp{Key: []byte("n"), Delta: -2}}}},
			}},
		{"a txn in a txn, and a range with all its options",
			new(Txn).Then(OpTxn(new(Txn).If(Exists("k")).Then(OpPut("a", []byte("1"))).Else(OpTxn(new(Txn)))), OpPut("b", []byte("2"))).
				Else(OpRange(All(), AtRevision(1), SortByValue(), Reverse(), NoLimit(), MinModRevision(2), MaxModRevision(3), MinCreateRevision(4), MaxCreateRevision(5))), nil,
			&trivetpb.TxnOp{
				Then: []*trivetpb.Op{{Op: &trivetpb.Op_Txn{Txn: &trivetpb.TxnOp{
					If: []*trivetpb.Compare{exists}, Then: []*trivetpb.Op{put("a", "1")}, Else: []*trivetpb.Op{{Op: &trivetpb.Op_Txn{Txn: &trivetpb.TxnOp{}}}},
				}}}, put("b", "2")},
				Else: []*trivetpb.Op{{Op: &trivetpb.Op_Range{Range: &trivetpb.RangeOp{
					Range: &trivetpb.KeyRange{}, Revision: 1, Sort: trivetpb.RangeOp_VALUE, Descending: true, All: true,
					MinModRevision: 2, MaxModRevision: 3, MinCreateRevision: 4, MaxCreateRevision: 5,
				}}}},
			}},
		{"deletes and a count",
			new(Txn).Then(OpDelete("d", WithPrev()), OpDeleteRange(Prefix("p")), OpCount(Prefix("p"))), nil,
			&trivetpb.TxnOp{Then: []*trivetpb.Op{
				{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Key: []byte("d"), Prev: true}}},
				{Op: &trivetpb.Op_Delete{Delete: &trivetpb.DeleteOp{Range: &trivetpb.KeyRange{Start: []byte("p"), End: []byte("q")}}}},
				{Op: &trivetpb.Op_Range{Range: &trivetpb.RangeOp{Range: &trivetpb.KeyRange{Start: []byte("p"), End: []byte("q")}, CountOnly: true}}},
			}}},
		{"nothing", new(Txn), nil, &trivetpb.TxnOp{}},
		{"a put of many bytes", new(Txn).Then(OpPut("a", []byte(strings.Repeat("v", 1000)))), nil,
			&trivetpb.TxnOp{Then: []*trivetpb.Op{put("a", strings.Repeat("v", 1000))}}},
	}
	a := &call{kind: txnCall}
	for _, step := range append(steps, steps...) {
		a.encodeOp(step.txn.proto(), step.guards)
		want := &trivetpb.BatchOp{Op: &trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: step.want}}}
		for _, g := range step.guards {
			want.Guards = append(want.Guards, &trivetpb.Guard{Lock: []byte(g.lock), Token: g.token})
		}
		wire, err := want.MarshalVT()
		require.NoError(t, err)
		require.Equal(t, wire, a.wire, step.name)
	}
}
