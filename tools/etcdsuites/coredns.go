package main

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"trivet/etcdsuites/internal/cluster"
)

// corednsSuite is the tests of CoreDNS' plugin etcd, and those of CoreDNS with it.
var corednsSuite = suite{
	name: "coredns",
	prepare: func(ctx context.Context, r *runner) error {
		_, err := r.copyModule(ctx, "github.com/coredns/coredns@v1.15.0", "source")
		return err
	},
	run: func(ctx context.Context, r *runner, system string) (results, error) {
		c, stop, err := r.start(ctx, cluster.Config{System: system, Members: 3})
		if err != nil {
			return nil, err
		}
		defer stop()
		source := filepath.Join(r.dir, "source")
		if err := useEndpoint(source, "http://"+c.Endpoints()[0]); err != nil {
			return nil, err
		}
		plugin, err := r.goTest(ctx, source, system, nil, "-tags=etcd", "./plugin/etcd")
		if err != nil {
			return nil, err
		}
		// The test that is skipped asks a name server on the internet.
		whole, err := r.goTest(ctx, source, system, nil, "-tags=etcd", "-run=Etcd", "-skip=^TestEtcdStubAndProxyLookup$", "./test")
		for name, passed := range whole {
			plugin[name] = passed
		}
		return plugin, err
	},
	differs: []exception{{regexp.MustCompile(`TestEtcdCredentials`), "users and roles are API tokens"}},
}

// endpointFile says which endpoint the sources have at present.
const endpointFile = "endpoint"

// useEndpoint writes an endpoint wherever the sources have the one at which they expect etcd.
func useEndpoint(source, endpoint string) error {
	old := "http://localhost:2379"
	if b, err := os.ReadFile(filepath.Join(source, endpointFile)); err == nil {
		old = string(b)
	}
	for _, pattern := range []string{"plugin/etcd/*.go", "test/etcd*.go"} {
		files, err := filepath.Glob(filepath.Join(source, pattern))
		if err != nil {
			return err
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				return err
			}
			if err := os.WriteFile(file, []byte(strings.ReplaceAll(string(text), old, endpoint)), 0o644); err != nil {
				return err
			}
		}
	}
	return os.WriteFile(filepath.Join(source, endpointFile), []byte(endpoint), 0o644)
}
