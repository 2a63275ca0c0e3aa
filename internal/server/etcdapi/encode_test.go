package etcdapi

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"trivet/store"
)

// The sizes cross the boundaries at which a length prefix grows by a byte.
func TestPutEventEncodingMatchesGeneratedCode(t *testing.T) {
	for size := range 140 {
		for _, item := range []store.Item{
			{Key: "k"},
			{Key: "k", CreateRevision: 1, ModRevision: 300, Version: 2, Lease: math.MaxInt64},
		} {
			item.Value = []byte(strings.Repeat("v", size))
			want, err := proto.Marshal(&pb.WatchResponse{Events: []*mvccpb.Event{{Kv: kvOf(item)}}})
			require.NoError(t, err)
			require.Equal(t, want, appendPut(nil, &item), size)
		}
	}
}

// Re-encoding a response with the generated code yields the same bytes, for puts, deletes, fragments and
// previous values.
func TestWatchResponseEncodingMatchesGeneratedCode(t *testing.T) {
	t.Parallel()
	s, ctx := serve(t, Config{MaxRequestBytes: 1000}), soon(t)
	c := s.client(nil)
	sizes := []int{0, 1, 100, 110, 120, 130, 600, 601}
	for _, size := range sizes {
		value := strings.Repeat("v", size)
		_, err := c.Put(ctx, "ka", value)
		require.NoError(t, err)
		_, err = c.Put(ctx, "kb", value)
		require.NoError(t, err)
	}
	_, err := c.Delete(ctx, "k", clientv3.WithPrefix())
	require.NoError(t, err)

	stream, err := pb.NewWatchClient(c.ActiveConnection()).Watch(ctx)
	require.NoError(t, err)
	for id, prev := range []bool{false, true} {
		require.NoError(t, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
			Key: []byte("k"), RangeEnd: []byte("l"), StartRevision: 1, PrevKv: prev, Fragment: true,
		}}}))
		var events []*mvccpb.Event
		fragments := false
		for len(events) < 2*len(sizes)+2 {
			var raw emptypb.Empty // preserves the raw fields
			require.NoError(t, stream.RecvMsg(&raw))
			sent, response := []byte(raw.ProtoReflect().GetUnknown()), &pb.WatchResponse{}
			require.NoError(t, proto.Unmarshal(sent, response))
			again, err := proto.Marshal(response)
			require.NoError(t, err)
			require.Equal(t, again, sent)
			require.EqualValues(t, id, response.WatchId)
			events, fragments = append(events, response.Events...), fragments || response.Fragment
		}
		last := events[len(events)-1]
		require.Equal(t, mvccpb.DELETE, last.Type)
		require.Equal(t, prev, last.PrevKv != nil)
		if prev {
			require.Len(t, last.PrevKv.Value, 601)
			require.True(t, fragments, "the two deletes do not fit into one answer")
		}
	}
}
