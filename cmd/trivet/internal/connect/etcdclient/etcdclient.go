// Package etcdclient connects a command to the etcd API of a Trivet cluster. It is separate from package connect so
// that the other commands do not depend on etcd's client.
package etcdclient

import (
	"context"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

// Open connects to the etcd API of the cluster's healthy members.
func Open(ctx context.Context, f *connect.Flags, native *client.Client) (*clientv3.Client, error) {
	cluster, err := native.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	cfg := clientv3.Config{DialTimeout: f.Timeout, TLS: f.TLS, Logger: zap.NewNop()}
	for _, m := range cluster.Members {
		if m.Etcd != "" && m.Healthy {
			cfg.Endpoints = append(cfg.Endpoints, m.Etcd)
		}
	}
	if len(cfg.Endpoints) == 0 {
		return nil, cli.Failf(cli.ExitUsage, "no member serves the etcd API: start the members with --etcd HOST:PORT")
	}
	if f.SendsToken(cfg.Endpoints[0]) { // the first endpoint's scheme applies to all
		cfg.DialOptions = []grpc.DialOption{grpc.WithPerRPCCredentials(tokenSource(f.CurrentToken))}
	}
	return clientv3.New(cfg)
}

// tokenSource authenticates each gRPC call with the current token, so that a migration outlasts a rotation.
type tokenSource func() string

func (token tokenSource) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{rpctypes.TokenFieldNameGRPC: token()}, nil
}

func (tokenSource) RequireTransportSecurity() bool { return false }
