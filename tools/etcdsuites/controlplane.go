package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"trivet/etcdsuites/internal/cluster"
	"trivet/etcdsuites/internal/kube"
	harness "trivet/jepsen-lite/cluster"
)

// controlPlaneSuite runs a Kubernetes control plane on a secured cluster, through a migration and faults.
var controlPlaneSuite = suite{
	name: "control-plane",
	prepare: func(_ context.Context, r *runner) error {
		for _, program := range []string{"kube-apiserver", "kube-controller-manager"} {
			if _, err := exec.LookPath(filepath.Join(r.kube, program)); err != nil {
				return fmt.Errorf("%w; install the Kubernetes server binaries, and add their directory to PATH or pass it as -kube", err)
			}
		}
		return nil
	},
	run: runControlPlane,
}

const phaseTimeout = 10 * time.Minute

// controlPlaneRun is the suite's state on one system.
type controlPlaneRun struct {
	dir           string
	source, store *cluster.Cluster // before and after the migration; the same on etcd
	plane         *kube.ControlPlane
	workload      *kube.Workload
	checks        int
}

// runControlPlane returns a failure as an error, even on etcd, because each phase depends on the previous ones.
func runControlPlane(ctx context.Context, r *runner, system string) (results, error) {
	store, stop, err := r.start(ctx, cluster.Config{System: system, Members: 3, Secured: true, Partitionable: true})
	if err != nil {
		return nil, err
	}
	defer stop()
	c := &controlPlaneRun{source: store, store: store}
	if system != "etcd" {
		if c.source, stop, err = r.start(ctx, cluster.Config{System: "etcd", Secured: true}); err != nil {
			return nil, err
		}
		defer stop()
	}
	if c.dir, err = os.MkdirTemp(r.dir, "kubernetes-on-"+system); err != nil {
		return nil, err
	}
	if c.plane, err = kube.Start(ctx, r.kube, c.dir, c.source); err != nil {
		return nil, err
	}
	defer c.plane.Close()
	c.workload = c.plane.StartWorkload(ctx)
	defer c.workload.Stop()
	if err := c.check(ctx); err != nil {
		return nil, fmt.Errorf("before the migration: %w", err)
	}

	all := make(results)
	for _, phase := range []struct {
		name string
		run  func(context.Context) error
	}{
		{"migration", c.migrate},
		{"leader kill", c.killLeader},
		{"partitioned follower", func(ctx context.Context) error { return c.partition(ctx, 1) }},
		{"partitioned leader", func(ctx context.Context) error { return c.partition(ctx, 0) }},
		{"rolling restart", c.restartMembers},
		{"API server restart", c.restartAPIServer}, // so that the last check cannot be served from an old cache
	} {
		ctx, cancel := context.WithTimeout(ctx, phaseTimeout)
		if err = phase.run(ctx); err == nil {
			err = c.check(ctx)
		}
		cancel()
		if err != nil {
			return nil, fmt.Errorf("%s on %s: %w\n%s", phase.name, system, err, store.Ended())
		}
		all[phase.name] = true
		r.log("control-plane on %s: %s passed; so far %v", system, phase.name, c.workload)
	}
	return all, nil
}

func (c *controlPlaneRun) check(ctx context.Context) error {
	if err := c.plane.CheckControllers(ctx, c.checks); err != nil {
		return err
	}
	c.checks++
	return c.workload.Check(ctx)
}

func (c *controlPlaneRun) restartAPIServer(ctx context.Context) error {
	c.plane.KillAPIServer()
	return c.plane.StartAPIServer(ctx, c.store)
}

// migrate follows the procedure in docs/etcd.md. On etcd, it only restarts the API server.
func (c *controlPlaneRun) migrate(ctx context.Context) error {
	if c.source == c.store {
		return c.restartAPIServer(ctx)
	}
	etcd := c.source.Credentials
	cmd := c.store.Admin(ctx, "migrate", "--from-etcd", c.source.URLs(), "--etcd-ca", etcd.CA, "--etcd-cert", etcd.Cert, "--etcd-key", etcd.Key)
	load, err := harness.StartProcess(cmd, filepath.Join(c.dir, "load.log"))
	if err != nil {
		return err
	}
	defer load.Kill()
	if err := load.Await(ctx, func() error {
		if !strings.Contains(strings.ToLower(load.LogTail()), "following") {
			return errors.New("it is not following etcd")
		}
		return nil
	}); err != nil {
		return err
	}
	if err := c.check(ctx); err != nil { // changes for it to follow
		return err
	}
	c.plane.KillAPIServer()
	if err := load.Stop(ctx, os.Interrupt); err != nil {
		return err
	}
	c.source.Close()
	return c.plane.StartAPIServer(ctx, c.store)
}

func (c *controlPlaneRun) leader(ctx context.Context) (leader int, err error) {
	err = kube.Eventually(ctx, func() (err error) {
		leader, err = c.store.Leader(ctx)
		return err
	})
	return leader, err
}

func (c *controlPlaneRun) killLeader(ctx context.Context) error {
	leader, err := c.leader(ctx)
	if err != nil {
		return err
	}
	c.store.Kill(leader)
	if err := c.check(ctx); err != nil {
		return fmt.Errorf("while the member is down: %w", err)
	}
	return c.store.Restart(ctx, leader)
}

// partition isolates the member at an offset from the leader. The API server can still reach it.
func (c *controlPlaneRun) partition(ctx context.Context, offset int) error {
	leader, err := c.leader(ctx)
	if err != nil {
		return err
	}
	member := (leader + offset) % len(c.store.Endpoints())
	heal := c.store.Isolate(member)
	defer heal()
	probe, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if c.store.Await(probe, member) == nil {
		return errors.New("the isolated member serves linearizable reads")
	}
	if err := c.check(ctx); err != nil {
		return fmt.Errorf("during the partition: %w", err)
	}
	heal()
	return c.store.Await(ctx, member)
}

func (c *controlPlaneRun) restartMembers(ctx context.Context) error {
	for member := range c.store.Endpoints() {
		if err := c.store.Stop(ctx, member); err != nil {
			return err
		}
		if err := c.store.Restart(ctx, member); err != nil {
			return err
		}
	}
	return nil
}
