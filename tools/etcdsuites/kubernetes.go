package main

import (
	"context"
	"path/filepath"
)

// kubernetesSuite is the tests of how an API server stores objects in etcd.
var kubernetesSuite = suite{
	name: "kubernetes",
	prepare: func(ctx context.Context, r *runner) error {
		dir, err := r.copyModule(ctx, "k8s.io/apiserver@v0.38.0", "source")
		if err != nil {
			return err
		}
		if err := r.useGiven(ctx, dir); err != nil {
			return err
		}
		// RunEtcd is the one place where its tests start a server.
		file := filepath.Join(dir, "pkg/storage/etcd3/testserver/test_server.go")
		if err := cut(file, "e, err := embed.StartEtcd(cfg)", "tlsConfig, err :=", `cluster, err := given.Start("-progress=" + cfg.WatchProgressNotifyInterval.String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)

	`); err != nil {
			return err
		}
		return patch(file, "e.Server.Cluster().ClientURLs()", "cluster.Endpoints", "import (", "import (\n\t\"trivet/etcdsuites/given\"")
	},
	run: func(ctx context.Context, r *runner, system string) (results, error) {
		return r.goTest(ctx, filepath.Join(r.dir, "source"), system, nil, "./pkg/storage/etcd3/...")
	},
}
