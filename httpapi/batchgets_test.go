package httpapi

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/internal/access"
	"trivet/internal/trivetpb"
	"trivet/store"
)

func getOps(keys ...string) (ops []*trivetpb.Op) {
	for _, key := range keys {
		ops = append(ops, &trivetpb.Op{Op: &trivetpb.Op_Get{Get: &trivetpb.GetOp{Key: []byte(key)}}})
	}
	return ops
}

// A batch of only gets is encoded by hand, and one with a range by the generated code.
func TestGetResultsAreTheSameInGetOnlyAndMixedBatches(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	var keys []string
	for i := range 3*store.Together + 1 {
		key := fmt.Sprint(strings.Repeat("k", i), i)
		switch i % 5 {
		case 0: // it does not exist
		case 1:
			key = "" // refused
		case 2:
			require.Equal(t, 201, d.do("PUT", "/v1/kv/"+key+"?ttl=1m", "").status)
		default:
			d.node.put(t, key, "old", key, strings.Repeat("v", i*i*3)) // lengths of one to three bytes
		}
		keys = append(keys, key)
	}
	ranged := &trivetpb.Op{Op: &trivetpb.Op_Range{Range: &trivetpb.RangeOp{Range: &trivetpb.KeyRange{}, CountOnly: true}}}
	want := d.protoBatch(append(getOps(keys...), ranged))
	want.Results = want.Results[:len(keys)]
	got := d.protoBatch(getOps(keys...))
	require.NotZero(t, got.Results[2].GetGet().GetItem().GetLease())
	require.True(t, proto.Equal(want, got), "%v\nand not %v", got, want)
}

func TestGetsInProtobufAreAuthorized(t *testing.T) {
	node := newSoloNode()
	node.put(t, "a", "1", "b", "2", "aa", "3")
	d := openDoor(t, node, Config{RequireToken: true})
	token := node.withToken(t, 1, &trivetpb.APIToken{Name: "a", Rules: []*trivetpb.AccessRule{rule(access.Keys, "a", access.Read)}})
	var got []string
	for _, r := range d.protoBatch(getOps("a", "b", "c", "aa"), token).Results {
		if r.Problem != nil {
			require.Nil(t, r.Result)
			got = append(got, r.Problem.Code.String())
		} else {
			got = append(got, string(r.GetGet().GetItem().GetValue()))
		}
	}
	require.Equal(t, []string{"1", "PERMISSION_DENIED", "PERMISSION_DENIED", "3"}, got)
}

func TestProtobufGetsBeyondTheResponseSizeLimitFailAsTooLarge(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	d.node.put(t, "a", strings.Repeat("v", 1<<20))
	for i, r := range d.protoBatch(slices.Repeat(getOps("a"), 70)).Results {
		require.Equal(t, i >= maxBatchReadBytes>>20, r.Problem.GetCode() == trivetpb.Code_TOO_LARGE, "result %d", i)
	}
}

func TestOnlyTheReadsAboveTheRequestedResultSizeFail(t *testing.T) {
	d := openDoor(t, newSoloNode(), Config{})
	d.node.put(t, "large", strings.Repeat("v", 2000), "small", "v")
	gets := getOps("large", "small", "missing")
	txn := &trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: &trivetpb.TxnOp{Then: gets}}}
	for _, ops := range [][]*trivetpb.Op{gets, {txn, gets[1], gets[2]}} {
		req := &trivetpb.BatchRequest{}
		for _, op := range ops {
			req.Ops = append(req.Ops, &trivetpb.BatchOp{Op: op})
		}
		body, err := req.MarshalVT()
		require.NoError(t, err)
		r := d.do("POST", "/v1/batch", string(body), "Content-Type: application/x-protobuf", "Trivet-Result-Bytes: 1000")
		got, whole := &trivetpb.BatchResponse{}, d.protoBatch(ops)
		require.NoError(t, got.UnmarshalVT([]byte(r.body)))
		require.Equal(t, trivetpb.Code_TOO_LARGE, got.Results[0].GetProblem().GetCode())
		require.Nil(t, whole.Results[0].Problem)
		got.Results[0] = whole.Results[0]
		require.True(t, proto.Equal(whole, got), "%v\nand not %v", got, whole)
	}
}
