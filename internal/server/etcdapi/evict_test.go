package etcdapi

import (
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"trivet/internal/trivetpb"
)

func TestAFullCacheRaisesNoAlarmAndAPutMakesAKeyOrdinary(t *testing.T) {
	withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
		data, key := v.member.data, []byte("large")
		mark := putOp(&pb.PutRequest{Key: key, IgnoreValue: true})
		mark.GetPut().Evictable = true
		_, err := data.Apply(data.Index()+1, &trivetpb.Entry{Commands: []*trivetpb.Command{
			{Command: &trivetpb.Command_Op{Op: mark}},
			{Command: &trivetpb.Command_Marker{Marker: &trivetpb.Marker{Settings: &trivetpb.Settings{QuotaBytes: data.Stats().Bytes}}}},
		}})
		require.NoError(t, err)
		require.False(t, v.full())

		put := putOp(&pb.PutRequest{Key: key, IgnoreValue: true})
		_, err = data.Apply(data.Index()+1, &trivetpb.Entry{Commands: []*trivetpb.Command{{Command: &trivetpb.Command_Op{Op: put}}}})
		require.NoError(t, err)
		item, _, _ := data.Get(key)
		require.False(t, item.Evictable)
		require.True(t, v.full())
	})
}
