package main

import (
	"context"
	"os"
	"path/filepath"

	"trivet/etcdsuites/internal/cluster"
)

// start starts a cluster for a suite that needs one only. stop ends it, and leaves its logs in
// the suite's folder.
func (r *runner) start(ctx context.Context, system string, members int) (c *cluster.Cluster, stop func(), err error) {
	dir, err := os.MkdirTemp(r.dir, system)
	if err != nil {
		return nil, nil, err
	}
	c, err = cluster.Start(ctx, cluster.Config{System: system, Members: members, Dir: dir, Trivet: r.trivet})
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
