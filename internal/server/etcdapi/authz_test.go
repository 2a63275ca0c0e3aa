package etcdapi

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"trivet/internal/access"
	"trivet/internal/trivetpb"
)

// withToken creates an API token and returns a context for calls that present it.
func (s *served) withToken(token *trivetpb.APIToken) context.Context {
	s.t.Helper()
	secret, hash := access.Secret(sha256.Sum256([]byte(token.Name)))
	token.Hash = hash[:]
	create := &trivetpb.Command{Command: &trivetpb.Command_TokenCreate{TokenCreate: &trivetpb.TokenCreate{Token: token}}}
	_, err := s.api.commitOrFail(soon(s.t), nil, create)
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

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func hiddenKey(r *rand.Rand) []byte { return []byte(oneOf(r, "s/0", "s/1", "s/2")) }

func randomRange(r *rand.Rand, key, end []byte) *pb.RangeRequest {
	return &pb.RangeRequest{
		Key: key, RangeEnd: oneOf(r, nil, end), Revision: oneOf[int64](r, 0, 0, 1<<60), Limit: r.Int64N(3),
		CountOnly: r.IntN(4) == 0, Serializable: r.IntN(2) == 0,
	}
}

// randomOp returns an operation on the key. Some fail when executed, which would reveal the branch that was taken.
func randomOp(r *rand.Rand, key []byte) *pb.RequestOp {
	read := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: randomRange(r, key, nil)}}
	return oneOf(r, read, read,
		&pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, IgnoreValue: true, PrevKv: true}}},
		&pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key, PrevKv: true}}})
}

// forbiddenTxn returns a transaction that names a hidden key in a comparison, a branch or a nested transaction.
func forbiddenTxn(r *rand.Rand, depth int) *pb.TxnRequest {
	compared, op := []byte("own"), randomOp(r, hiddenKey(r))
	switch {
	case r.IntN(2) == 0:
		compared, op = hiddenKey(r), randomOp(r, []byte("own"))
	case depth > 0 && r.IntN(2) == 0:
		op = &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: forbiddenTxn(r, depth-1)}}
	}
	txn := &pb.TxnRequest{Compare: []*pb.Compare{{Key: compared, Target: pb.Compare_CompareTarget(r.IntN(5)), Result: pb.Compare_CompareResult(r.IntN(4))}}}
	*oneOf(r, &txn.Success, &txn.Failure) = []*pb.RequestOp{op}
	return txn
}

type forbiddenCall struct {
	method  string
	request proto.Message
}

// randomForbiddenCall returns a call that a token limited to the prefix "own" may not make. The lease is a hidden key's.
func randomForbiddenCall(r *rand.Rand, lease int64) forbiddenCall {
	key, end := hiddenKey(r), oneOf(r, []byte{0}, []byte("t"))
	return oneOf(r, []forbiddenCall{
		{pb.KV_Range_FullMethodName, randomRange(r, key, end)},
		{pb.KV_RangeStream_FullMethodName, randomRange(r, key, end)},
		{pb.KV_Txn_FullMethodName, forbiddenTxn(r, 0)},
		{pb.KV_Txn_FullMethodName, forbiddenTxn(r, 2)},
		{pb.KV_Put_FullMethodName, oneOf(r, &pb.PutRequest{Key: key, IgnoreValue: true}, &pb.PutRequest{Key: []byte("own"), Lease: lease})},
		{pb.KV_DeleteRange_FullMethodName, &pb.DeleteRangeRequest{Key: key, RangeEnd: oneOf(r, nil, end), PrevKv: true}},
		{pb.KV_Compact_FullMethodName, &pb.CompactionRequest{Revision: r.Int64N(50)}},
		{pb.Watch_Watch_FullMethodName, &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
			CreateRequest: &pb.WatchCreateRequest{Key: key, RangeEnd: oneOf(r, nil, end), StartRevision: r.Int64N(50)},
		}}},
		{pb.Lease_LeaseTimeToLive_FullMethodName, &pb.LeaseTimeToLiveRequest{ID: lease, Keys: r.IntN(2) == 0}},
		{pb.Lease_LeaseKeepAlive_FullMethodName, &pb.LeaseKeepAliveRequest{ID: lease}},
		{pb.Lease_LeaseRevoke_FullMethodName, &pb.LeaseRevokeRequest{ID: lease}},
		{v3lockpb.Lock_Unlock_FullMethodName, &v3lockpb.UnlockRequest{Key: key}},
		{v3electionpb.Election_Leader_FullMethodName, &v3electionpb.LeaderRequest{Name: []byte("s")}},
	}...)
}

// outcome makes the call and describes its first response, or its status.
func (c forbiddenCall) outcome(ctx context.Context, t *testing.T, conn *grpc.ClientConn) string {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, c.method)
	require.NoError(t, err)
	require.NoError(t, stream.SendMsg(c.request))
	var response pb.WatchResponse // only a watch is denied by a message
	if err := stream.RecvMsg(&response); err != nil {
		return err.Error()
	}
	response.Header = nil // the revision is public
	return response.String()
}

// The response to a forbidden call stays the same while the keys that the token may not read change.
func TestPermissionDeniedResponsesRevealNothingAboutUnreadableKeys(t *testing.T) {
	t.Parallel()
	s, r := serve(t, Config{RequireToken: true, MaxAnswerBytes: 100}), rand.New(rand.NewPCG(1, 2))
	app := s.withToken(&trivetpb.APIToken{Name: "app", Rules: []*trivetpb.AccessRule{{Prefix: []byte("own"), Right: access.Write}}})
	write := func(op *trivetpb.Op) {
		_, err := s.api.validateAndCommit(soon(t), nil, op)
		require.NoError(t, err)
	}
	write(&trivetpb.Op{Op: &trivetpb.Op_Put{Put: &trivetpb.PutOp{Key: []byte("expiring"), TtlMs: 3_600_000}}})
	expiring, _, _ := s.node.Store().Get([]byte("expiring"))
	calls, first := make([]forbiddenCall, 150), map[int]string{}
	for i := range calls {
		calls[i] = randomForbiddenCall(r, int64(expiring.Lease))
	}
	conn, err := grpc.NewClient(s.addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer conn.Close()
	for round := range 4 {
		for i, c := range calls {
			got := c.outcome(app, t, conn)
			if round == 0 {
				first[i] = got
			}
			require.Equal(t, first[i], got, "%s %v", c.method, c.request)
			require.Contains(t, got, rpctypes.ErrPermissionDenied.Error(), "%s %v", c.method, c.request)
		}
		write(deleteOp(&pb.DeleteRangeRequest{Key: hiddenKey(r)}))
		for range 2 {
			write(putOp(&pb.PutRequest{Key: hiddenKey(r), Value: []byte(strings.Repeat(fmt.Sprint(round), r.IntN(200)))}))
		}
	}
	listed, err := pb.NewLeaseClient(conn).LeaseLeases(app, &pb.LeaseLeasesRequest{})
	require.NoError(t, err)
	require.Empty(t, listed.Leases)
}
