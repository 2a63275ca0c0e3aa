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

// Locks and elections of etcd are keys with leases, by the rules of its client. So its own services do them, with a client that
// speaks to this server in the process.

// addCoordination adds these services to servers. conn leads to the server itself.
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

// asCaller passes the caller's token on to what these services do.
func asCaller(ctx context.Context, method string) context.Context {
	if !strings.HasPrefix(method, "/v3lockpb.") && !strings.HasPrefix(method, "/v3electionpb.") {
		return ctx
	}
	if token := shownToken(ctx); token != "" {
		return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, token)
	}
	return ctx
}
