package etcdapi

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"trivet/store"
)

// The sizes lie around that at which the length of the value, the item or the event takes a byte more.
func TestPutsAreEncodedAsByTheGeneratedCode(t *testing.T) {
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
