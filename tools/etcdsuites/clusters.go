package main

import (
	"context"
	"os"
	"path/filepath"

	"trivet/etcdsuites/internal/cluster"
)

// start starts a cluster for a suite that needs one only. stop ends it, and leaves its logs in
// the suite's folder.
func (r *runner) start(ctx context.Context, cfg cluster.Config) (c *cluster.Cluster, stop func(), err error) {
	dir, err := os.MkdirTemp(r.dir, cfg.System)
	if err != nil {
		return nil, nil, err
	}
	cfg.Dir, cfg.Trivet = dir, r.trivet
	c, err = cluster.Start(ctx, cfg)
	return c, func() {
		c.Close()
		all, _ := os.ReadDir(dir) // what is left is in the way of nobody
		for _, f := range all {
			if f.IsDir() {
				_ = os.RemoveAll(filepath.Join(dir, f.Name()))
			}
		}
	}, err
}
