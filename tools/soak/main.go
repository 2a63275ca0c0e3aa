// Command soak runs three secured members with little memory and a small disk each, under the
// shop's workload and a continuous backup. In each round, writers try to exceed the memory and the
// disk while members are killed. Then many clients send requests at the documented limits, beside
// watchers and a held lock. It fails if a member stops, an acknowledged write or the lock is lost, a
// member leaks resources, or the backup does not restore.
//
// With -values, it tests the memory factor instead, once. It fills the store to its automatic quota with
// one kind of item, sends the large requests, changes every item, installs a snapshot over a full state,
// kills the leader, and restores a backup in place. It prints the peak memory of each step:
//
//	make soak ARGS="-memory-mib 2048 -values documents"
//
// After the rounds, it restores the largest admitted backup of each shape of data. A run of less than five minutes
// tests one shape on a small member. With -restores, it does only that:
//
//	make soak ARGS="-memory-mib 1024 -restores all"
//
// It needs root, for cgroups and loop devices. `make soak` runs it in its own namespaces.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"trivet/jepsen-lite/cluster"
)

const (
	roundEvery = 5 * time.Minute
	// leastRestoreMiB is the smallest size of a restore trial.
	leastRestoreMiB = 256
	// patience bounds every wait. Except for the lock's renewals, the soak test checks no latencies.
	patience = 3 * time.Minute
)

func main() {
	binary := flag.String("trivet", "bin/trivet", "the binary to test")
	duration := flag.Duration("duration", time.Hour, "minimum duration; a round starts every five minutes")
	// A renewal follows the entry before it in the log. Where three members saturate two CPUs and one disk, an
	// entry of 16 MiB can take eight seconds.
	lockTTL := flag.Duration("lock-ttl", 30*time.Second, "the TTL of the lock that must survive large requests")
	memoryMiB := flag.Int("memory-mib", 512, "the memory of each member; at least 512, or 256 with -restores")
	values := flag.String("values", "", "test a full store of these once, instead of running rounds: "+strings.Join(loadNames, ", "))
	var restores []shape
	flag.Func("restores", "restore the largest admitted backups of these `shapes`, or of all, instead of running rounds", func(list string) (err error) {
		restores, err = parseShapes(list)
		return err
	})
	flag.Parse()
	if *memoryMiB < leastRestoreMiB || *memoryMiB < 512 && restores == nil || *values != "" && !slices.Contains(loadNames, *values) {
		flag.Usage()
		os.Exit(2)
	}
	log.SetFlags(log.Ltime)
	if err := run(&soak{binary: *binary, memoryBytes: *memoryMiB << 20}, *values, restores, *duration, *lockTTL); err != nil {
		log.Fatal("FAILED: ", err)
	}
}

func run(c *soak, values string, restores []shape, duration, lockTTL time.Duration) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	c.fail = fail
	if c.dir, err = os.MkdirTemp("", "trivet-soak-"); err != nil {
		return err
	}
	if c.cluster, err = cluster.New(cluster.Config{Binary: c.binary, Dir: c.dir, Nodes: 3, TLS: true, OnDeath: fail}); err != nil {
		return err
	}
	defer func() {
		err = errors.Join(context.Cause(ctx), err)
		c.close(err != nil)
	}()
	if restores != nil {
		return c.checkRestores(ctx, restores, c.memoryBytes)
	}
	if err := c.open(ctx); err != nil {
		return err
	}
	defer func() { err = errors.Join(c.checkOOM(), err) }()
	s, err := openShop(ctx, c.client)
	if err != nil {
		return err
	}
	if values != "" {
		if err := c.checkFullStore(ctx, s, values, lockTTL); err != nil {
			return err
		}
		log.Printf("ok: a full store of %s peaked at %d of %d MiB", values, c.peakMiB, c.memoryBytes>>20)
		return nil
	}
	var samples []usage
	for round, end := 1, time.Now().Add(duration); ; round++ {
		rest := time.After(min(roundEvery, time.Until(end)))
		err := s.during(ctx, func() error {
			if err := c.exceedLimits(ctx, round); err != nil {
				return err
			}
			if err := c.sendLarge(ctx, round, lockTTL); err != nil {
				return err
			}
			select {
			case <-rest:
			case <-ctx.Done():
			}
			return ctx.Err()
		})
		if err != nil {
			return fmt.Errorf("round %d: %w", round, err)
		}
		u, err := c.usage(ctx)
		if err != nil {
			return err
		}
		log.Printf("round %d: %d orders verified; n1 has %v", round, s.sold, u)
		if samples = append(samples, u); time.Now().After(end) {
			break
		}
		if err := s.archive(ctx); err != nil {
			return err
		}
	}
	if err := errors.Join(checkGrowth(samples), c.checkBackup(ctx)); err != nil {
		return err
	}
	for _, m := range c.cluster.Members() {
		m.Kill()
	}
	if duration < roundEvery {
		return c.checkRestores(ctx, allShapes()[:1], leastRestoreMiB<<20)
	}
	return c.checkRestores(ctx, allShapes(), c.memoryBytes)
}

// eventually retries f until it succeeds.
func eventually(ctx context.Context, what string, f func() error) error {
	for deadline := time.Now().Add(patience); ; time.Sleep(200 * time.Millisecond) {
		last := time.Now().After(deadline) // an attempt can take longer than the patience
		err := f()
		if err == nil {
			return nil
		}
		if ctx.Err() != nil || last {
			return fmt.Errorf("%s: %w", what, err)
		}
	}
}
