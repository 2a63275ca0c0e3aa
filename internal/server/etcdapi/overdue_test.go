package etcdapi

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// The member has no clock from a leader, so overdue keys are deleted only by the entries that the reads
// propose.
func TestOnlyReadsOfTheCurrentRevisionWaitForKeyExpiry(t *testing.T) {
	withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
		const backlog = 3000
		put := func(key string, unixMS uint64) int64 {
			op := putOp(&pb.PutRequest{Key: []byte(key)})
			op.GetPut().ExpiresAtMs = unixMS
			return int64(v.commit(t, &trivetpb.Command{Command: &trivetpb.Command_Op{Op: op}}).Revision)
		}
		for i := range backlog {
			put(fmt.Sprint("backlog/", i), 1)
		}
		var revision int64
		for _, key := range []string{"get", "list/1", "stream/1", "txn"} {
			revision = put(key, 2)
		}
		v.member.unixMS.Store(2)
		v.member.commits.Store(true)
		kv := pb.NewKVClient(v.conn)
		count := func(r *pb.RangeRequest) int64 {
			resp, err := kv.Range(v.ctx, r)
			require.NoError(t, err)
			return resp.Count
		}

		require.EqualValues(t, 1, count(&pb.RangeRequest{Key: []byte("get"), Serializable: true}))
		require.EqualValues(t, backlog, count(&pb.RangeRequest{Key: []byte("backlog/"), RangeEnd: []byte("backlog0"), Revision: revision}))
		require.Zero(t, count(&pb.RangeRequest{Key: []byte("get")}))
		require.Zero(t, count(&pb.RangeRequest{Key: []byte("list/"), RangeEnd: []byte("list0")}))
		stream, err := kv.RangeStream(v.ctx, &pb.RangeRequest{Key: []byte("stream/"), RangeEnd: []byte("stream0")})
		require.NoError(t, err)
		require.Empty(t, next(t, stream).RangeResponse.Kvs)
		absent, err := kv.Txn(v.ctx, &pb.TxnRequest{
			Compare: []*pb.Compare{{Key: []byte("txn"), TargetUnion: &pb.Compare_Version{}}},
			Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("other")}}}},
		})
		require.NoError(t, err)
		require.True(t, absent.Succeeded)
		require.True(t, v.member.data.MayBeOverdue(store.WallTime{MajorityMS: 1}), "the backlog has lasted")
	})
}
