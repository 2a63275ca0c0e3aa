package etcdapi

import (
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// FuzzTxn translates and applies arbitrary transactions. Nothing may panic, and the state machine must recognize
// every command that passes validation.
func FuzzTxn(f *testing.F) {
	get := func(r *pb.RangeRequest) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
	}
	put := func(r *pb.PutRequest) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
	}
	for _, seed := range []*pb.TxnRequest{
		{},
		{Success: []*pb.RequestOp{{}, get(nil), put(nil)}},
		{
			Compare: []*pb.Compare{{Key: []byte("k"), RangeEnd: []byte{0}, Target: 9, Result: 9}, {Key: []byte("k"), TargetUnion: &pb.Compare_Lease{Lease: -1}}},
			Success: []*pb.RequestOp{put(&pb.PutRequest{Key: []byte("k"), Value: []byte("v"), PrevKv: true}), get(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Limit: -1, SortTarget: 4, SortOrder: 2, Revision: -9})},
			Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{
				Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("a"), RangeEnd: []byte("z"), PrevKv: true}}}},
			}}}},
		},
	} {
		b, err := proto.Marshal(seed)
		require.NoError(f, err)
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		r := &pb.TxnRequest{}
		if proto.Unmarshal(b, r) != nil || checkTxn(r, maxTxnOps) != nil {
			return
		}
		op := txnOp(r)
		if store.Check(op, store.Limits{MaxTxnOps: store.HardMaxTxnOps, WriteOnce: true}) != nil {
			return
		}
		s := store.New()
		raise := &trivetpb.Marker{Settings: &trivetpb.Settings{Level: store.Level}}
		results, err := s.Apply(1, &trivetpb.Entry{Commands: []*trivetpb.Command{
			{Command: &trivetpb.Command_Marker{Marker: raise}}, {Command: &trivetpb.Command_Op{Op: op}},
		}})
		require.NoError(t, err)
		if results[1].Problem != nil {
			return
		}
		resp := txnResponse(r, results[1])
		_, err = proto.Marshal(resp)
		require.NoError(t, err)
	})
}
