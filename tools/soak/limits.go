package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"trivet/client"
)

const valueBytes = 100 << 10

// exceedLimits tries to exhaust the memory and then the disks. n1 is never killed, so that leaks
// accumulate in it.
func (c *soak) exceedLimits(ctx context.Context, round int) error {
	writer, err := client.Open(ctx, c.config)
	if err != nil {
		return err
	}
	defer writer.Close()
	victim := 1 + round%2
	var stalled *http.Response
	for _, step := range []func() error{
		func() error { return c.fill(ctx, writer, "the memory") },
		func() error {
			return eventually(ctx, "starting a download that is never read", func() (err error) {
				stalled, err = c.get(ctx, c.members[0].URL()+"/v1/kv?prefix=ballast/&limit=10000")
				return err
			})
		},
		func() error { return c.killLeader(ctx, victim) },
		func() error { return overwrite(ctx, writer, c.memoryBytes) },
		func() error {
			stalled.Body.Close()
			c.start(victim) // it loads a full state, and then installs another
			return c.awaitReady(ctx)
		},
		func() error { return empty(ctx, writer) },
		func() error { return c.clutterDisks(ctx, writer) },
		func() error { return c.fill(ctx, writer, "the free disk space") },
		func() error { return overwrite(ctx, writer, 160<<20) },
		func() error { return c.killLeader(ctx, victim) },
		func() error {
			c.start(victim) // it replays its log
			return c.awaitReady(ctx)
		},
		func() error { return empty(ctx, writer) },
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return errors.Join(os.Remove(c.disks[0].clutter()), os.Remove(c.disks[1].clutter()), os.Remove(c.disks[2].clutter()))
}

func (c *soak) killLeader(ctx context.Context, i int) error {
	defer c.members[i].Kill()
	return c.transferLeadership(ctx, i)
}

func (c *soak) transferLeadership(ctx context.Context, i int) error {
	return eventually(ctx, "transferring leadership", func() error {
		_, err := c.client.TransferLeadership(ctx, name(i))
		return err
	})
}

// clutterDisks takes away disk space until the quota has followed.
func (c *soak) clutterDisks(ctx context.Context, writer *client.Client) error {
	for i := range 3 {
		for done, deadline := false, time.Now().Add(patience); !done; {
			var err error
			if done, err = c.disks[i].growClutter(); err != nil {
				return err
			}
			if time.Now().After(deadline) {
				return fmt.Errorf("%s does not release its disk space", name(i))
			}
			if err := put(ctx, writer, 0); err != nil {
				return err
			}
		}
	}
	return eventually(ctx, "waiting for a lower quota", func() error {
		m, err := c.metrics(ctx, 0)
		if quota := m["trivet_quota_bytes"]; err == nil && quota > 64<<20 {
			return fmt.Errorf("it is %.0f", quota)
		}
		return err
	})
}

// put writes an incompressible value.
func put(ctx context.Context, c *client.Client, key int) error {
	value := make([]byte, valueBytes)
	rand.Read(value)
	_, err := c.Put(ctx, fmt.Sprint("ballast/", key), value)
	return err
}

// putAll makes n concurrent puts, and stops at an error.
func putAll(ctx context.Context, c *client.Client, n int, key func(int) int) error {
	var errs [16]error
	var wg sync.WaitGroup
	for w := range errs {
		wg.Go(func() {
			for i := w; i < n && errs[w] == nil; i += len(errs) {
				errs[w] = put(ctx, c, key(i))
			}
		})
	}
	wg.Wait()
	return cmp.Or(errs[:]...)
}

// fill adds keys until they are refused for the given cause.
func (c *soak) fill(ctx context.Context, writer *client.Client, cause string) error {
	err := putAll(ctx, writer, c.memoryBytes/valueBytes, func(i int) int { return i })
	if !limitedBy(err, cause) {
		return fmt.Errorf("expected a quota limited by %s, got: %v", cause, err)
	}
	log.Print("refused as expected: ", err)
	return nil
}

func limitedBy(err error, cause string) bool {
	return errors.Is(err, client.ErrQuota) && strings.Contains(err.Error(), "limited by "+cause)
}

func overwrite(ctx context.Context, c *client.Client, bytes int) error {
	return putAll(ctx, c, bytes/valueBytes, func(int) int { return 0 })
}

func empty(ctx context.Context, c *client.Client) error {
	res, err := c.DeleteRange(ctx, client.Prefix("ballast/"))
	if err != nil {
		return err
	}
	return compact(ctx, c, res.Revision)
}

func compact(ctx context.Context, c *client.Client, revision uint64) error {
	if err := c.Compact(ctx, revision); !errors.Is(err, client.ErrCompacted) {
		return err
	}
	return nil
}
