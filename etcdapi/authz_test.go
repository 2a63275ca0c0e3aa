package etcdapi

import (
	"context"
	"crypto/sha256"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"

	"trivet/internal/access"
	"trivet/trivetpb"
)

// withToken creates an API token and returns a context for calls that present it.
func (s *served) withToken(token *trivetpb.APIToken) context.Context {
	s.t.Helper()
	secret, hash := access.Secret(sha256.Sum256([]byte(token.Name)))
	token.Hash = hash[:]
	create := &trivetpb.Command{Command: &trivetpb.Command_TokenCreate{TokenCreate: &trivetpb.TokenCreate{Token: token}}}
	_, err := s.api.propose(soon(s.t), nil, create)
	require.NoError(s.t, err)
	return metadata.AppendToOutgoingContext(s.t.Context(), rpctypes.TokenFieldNameGRPC, secret)
}

// A transaction whose success branch fails must not reveal the result of a forbidden comparison.
func TestReadOnlyTxnIsAuthorizedBeforeItRuns(t *testing.T) {
	t.Parallel()
	s := serve(t, Config{RequireToken: true})
	admin := s.withToken(&trivetpb.APIToken{Name: "admin", Admin: true})
	app := s.withToken(&trivetpb.APIToken{Name: "app", Rules: []*trivetpb.AccessRule{{Prefix: []byte("app/"), Right: access.Write}}})
	kv := pb.NewKVClient(s.client(nil).ActiveConnection())
	for _, value := range []string{"guess", "other"} {
		_, err := kv.Put(admin, &pb.PutRequest{Key: []byte("secret"), Value: []byte(value)})
		require.NoError(t, err)
		_, err = kv.Txn(app, &pb.TxnRequest{
			Compare: []*pb.Compare{{Key: []byte("secret"), Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{Value: []byte("guess")}}},
			Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("app/k"), Revision: 1 << 60}}}},
		})
		require.ErrorIs(t, err, rpctypes.ErrGRPCPermissionDenied, value)
	}
}
