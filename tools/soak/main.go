// Command soak runs three secured members with 512 MiB of memory and a small disk each, under the
// shop's workload and a continuous backup. In each round, writers try to exceed the memory and the
// disk while members are killed. Then many clients send requests at the documented limits, beside
// watchers and a held lock. It fails if a member stops, an acknowledged write or the lock is lost, a
// member leaks resources, or the backup does not restore.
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
	"syscall"
	"time"
)

const (
	roundEvery = 5 * time.Minute
	// patience bounds every wait. Except for the lock's renewals, the soak test checks no latencies.
	patience = 3 * time.Minute
)

func main() {
	binary := flag.String("trivet", "bin/trivet", "the binary to test")
	duration := flag.Duration("duration", time.Hour, "minimum duration; a round starts every five minutes")
	// A renewal follows the entry before it in the log. Where three members saturate two CPUs and one disk, an
	// entry of 16 MiB can take eight seconds.
	lockTTL := flag.Duration("lock-ttl", 30*time.Second, "the TTL of the lock that must survive large requests")
	flag.Parse()
	log.SetFlags(log.Ltime)
	if err := run(*binary, *duration, *lockTTL); err != nil {
		log.Fatal("FAILED: ", err)
	}
}

func run(binary string, duration, lockTTL time.Duration) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	c := &cluster{binary: binary, fail: fail}
	defer func() {
		err = errors.Join(context.Cause(ctx), err)
		c.close(err != nil)
	}()
	if err := c.open(ctx); err != nil {
		return err
	}
	s, err := openShop(ctx, c.client)
	if err != nil {
		return err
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
	return errors.Join(checkGrowth(samples), c.checkBackup(ctx))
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
