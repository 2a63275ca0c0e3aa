package etcdapi

import (
	"context"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// etcd implements locks and elections on the client side, with leased keys. Its own services are reused here,
// with a client connected to this server in process.

// addCoordination registers the Lock and Election services. conn is the in-process connection.
func addCoordination(conn *grpc.ClientConn, servers ...grpc.ServiceRegistrar) *clientv3.Client {
	c := clientv3.NewCtxClient(context.Background())
	c.KV = clientv3.NewKVFromKVClient(pb.NewKVClient(conn), c)
	c.Lease = clientv3.NewLeaseFromLeaseClient(pb.NewLeaseClient(conn), c, 0)
	c.Watcher = clientv3.NewWatchFromWatchClient(pb.NewWatchClient(conn), c)
	for _, g := range servers {
		v3lockpb.RegisterLockServer(g, v3lock.NewLockServer(c))
		v3electionpb.RegisterElectionServer(g, v3election.NewElectionServer(c))
	}
	return c
}

// asCaller forwards the caller's token to the calls that the Lock and Election services make.
func asCaller(ctx context.Context, method string) context.Context {
	if !strings.HasPrefix(method, "/v3lockpb.") && !strings.HasPrefix(method, "/v3electionpb.") {
		return ctx
	}
	if token := requestToken(ctx); token != "" {
		return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, token)
	}
	return ctx
}
