//go:build level6

package main

import (
	"context"
	"log/slog"
	"net"
	"os"

	clientv3 "go.etcd.io/etcd/client/v3"

	"trivet/etcdapi"
	"trivet/raftnode"
	"trivet/ui"
)

func init() {
	commands["use-level6"] = func(ctx context.Context, _ []string) {
		useEtcdAPI(ctx)
		for _, name := range []string{"", "keys", "missing.js"} {
			file, found := ui.Find(name)
			say("ui", name, found, file.Type, file.Tag != "", len(file.Plain) > 0, len(file.Gzip) > 0)
		}
	}
}

// useEtcdAPI embeds a member that serves the etcd API, and calls it with etcd's client.
func useEtcdAPI(ctx context.Context) {
	dir := must(os.MkdirTemp("", "trivet-compat-"))
	defer os.RemoveAll(dir)
	quiet := slog.New(slog.DiscardHandler)
	peers, api := must(net.Listen("tcp", "127.0.0.1:0")), must(net.Listen("tcp", "127.0.0.1:0"))
	node := must(raftnode.Open(raftnode.Config{
		ID: "n1", DataDir: dir, PeerListener: peers, Logger: quiet,
		InitialCluster: []raftnode.Peer{{ID: "n1", Addr: peers.Addr().String()}},
	}))
	server := must(etcdapi.New(node, etcdapi.Config{Logger: quiet}))
	served := make(chan error, 1)
	go func() { served <- server.Serve(api) }()

	c := must(clientv3.New(clientv3.Config{Endpoints: []string{api.Addr().String()}}))
	lease := must(c.Grant(ctx, 3600))
	put := must(c.Put(ctx, "a", "1", clientv3.WithLease(lease.ID)))
	txn := must(c.Txn(ctx).If(clientv3.Compare(clientv3.Value("a"), "=", "1")).Then(clientv3.OpPut("b", "2")).Commit())
	say("etcd txn", txn.Succeeded, txn.Header.Revision)
	for _, kv := range must(c.Get(ctx, "", clientv3.WithFromKey())).Kvs {
		say("etcd key", kv.Key, kv.Value, kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease == int64(lease.ID))
	}
	event := (<-c.Watch(ctx, "a", clientv3.WithRev(put.Header.Revision))).Events[0]
	say("etcd event", event.Type, event.Kv.Value)

	check(c.Close())
	check(server.Shutdown(ctx))
	say("etcd served", <-served)
	_ = node.Close(ctx) // a single member cannot transfer leadership
}
