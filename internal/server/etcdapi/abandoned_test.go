package etcdapi

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"trivet/internal/trivetpb"
)

func TestAScanThatSelectsNothingEndsWhenItsClientLeaves(t *testing.T) {
	withVirtualServer(t, []bool{false}, func(t *testing.T, v *virtualServer) {
		var puts []*trivetpb.Command
		for i := range 10_000 {
			puts = append(puts, &trivetpb.Command{Command: &trivetpb.Command_Op{Op: putOp(&pb.PutRequest{Key: fmt.Appendf(nil, "k/%d", i)})}})
		}
		_, err := v.member.apply(puts...)
		require.NoError(t, err)
		left, leave := context.WithCancel(t.Context())
		leave()

		none := &pb.RangeRequest{Key: []byte("k/"), RangeEnd: []byte("k0"), MinModRevision: 1 << 40, Serializable: true}
		_, err = v.Range(left, none)
		assert.Equal(t, codes.Canceled, status.Code(err))
		_, err = v.Txn(left, &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: none}}}})
		assert.Equal(t, codes.Canceled, status.Code(err))
	})
}
