package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"syscall"
	"time"

	"trivet/client"
)

// largeRoomBytes is enough for the data of sendLarge.
const largeRoomBytes = 56 << 20

// fullStore tests the memory factor: it takes a store that is at its automatic quota through everything
// that needs memory beside the state.
type fullStore struct {
	*soak
	load    load
	batches []int // those that were acknowledged, sorted
	// logBytes is a lower bound of the log that the paused member lacks.
	logBytes int
}

// paused is the member that has to install a snapshot.
const paused = 1

func (c *soak) checkFullStore(ctx context.Context, s *shop, values string, lockTTL time.Duration) error {
	writer, err := client.Open(ctx, c.config)
	if err != nil {
		return err
	}
	defer writer.Close()
	f := &fullStore{soak: c}
	if f.load, err = openLoad(ctx, writer, values); err != nil {
		return err
	}
	err = s.during(ctx, func() error {
		return c.measure(ctx,
			step{"fill, except for the large requests", func(ctx context.Context) error {
				if err := putAll(ctx, writer, largeRoomBytes/valueBytes, func(i int) int { return i }); err != nil {
					return err
				}
				return errors.Join(f.fill(ctx), empty(ctx, writer))
			}},
			step{"large requests", func(ctx context.Context) error { return c.sendLarge(ctx, 1, lockTTL) }},
			step{"fill", func(ctx context.Context) error { return errors.Join(put(ctx, writer, 0), f.fill(ctx)) }},
			step{"backfill, with a stalled download and a paused leader", f.backfill},
			step{"snapshot install over a full state", f.install},
			step{"restart of a killed leader", func(ctx context.Context) error {
				if err := c.killLeader(ctx, 2); err != nil {
					return err
				}
				c.start(2)
				return c.awaitReady(ctx)
			}})
	})
	if err != nil {
		return err
	}
	return c.measure(ctx,
		step{"backup and restore in place", f.restore},
		step{"verification", func(ctx context.Context) error { return errors.Join(f.load.verify(ctx, f.batches), s.verify(ctx)) }})
}

func (f *fullStore) fill(ctx context.Context) (err error) {
	if f.batches, err = addUntilFull(ctx, f.load, f.batches); err != nil {
		return err
	}
	if err := f.awaitReady(ctx); err != nil {
		return err
	}
	m, err := f.metrics(ctx, 0)
	log.Printf("%d items; %.0f MiB of live data and %.0f MiB reserved, with a quota of %.0f MiB", len(f.batches)*batchItems,
		m["trivet_data_bytes"]/(1<<20), m["trivet_reserved_bytes"]/(1<<20), m["trivet_quota_bytes"]/(1<<20))
	return err
}

// backfill pauses a member instead of killing it, so that it certainly holds the whole state.
func (f *fullStore) backfill(ctx context.Context) error {
	if err := errors.Join(f.awaitReady(ctx), f.transferLeadership(ctx, paused)); err != nil {
		return err
	}
	var stalled *http.Response
	err := eventually(ctx, "starting a download that is never read", func() (err error) {
		stalled, err = f.get(ctx, f.members[0].URL()+"/v1/snapshot")
		return err
	})
	if err != nil {
		return err
	}
	defer stalled.Body.Close()
	if err := f.members[paused].Process().Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	f.logBytes, err = f.load.backfill(ctx, f.batches)
	return err
}

// install writes until the others have dropped the log that the paused member lacks, and resumes it.
func (f *fullStore) install(ctx context.Context) error {
	// A snapshot leaves a quarter of --snapshot-bytes of the log, which is a 32nd of the memory at most.
	trailing := float64(f.memoryBytes / 16)
	for _, i := range []int{0, 2} {
		for deadline := time.Now().Add(patience); ; f.logBytes += 8 << 20 {
			m, err := f.metrics(ctx, i)
			if err != nil {
				return err
			}
			if m["trivet_log_since_snapshot_bytes"]+trailing < float64(f.logBytes) {
				break
			}
			if time.Now().After(deadline) {
				return fmt.Errorf("%s takes no snapshot", name(i))
			}
			if err := overwrite(ctx, f.client, 8<<20); err != nil {
				return err
			}
		}
	}
	if err := errors.Join(f.members[paused].Process().Signal(syscall.SIGCONT), f.awaitReady(ctx)); err != nil {
		return err
	}
	m, err := f.metrics(ctx, paused)
	if err == nil && m["trivet_snapshots_restored_total"] == 0 { // it has never restarted
		return fmt.Errorf("%s has caught up without a snapshot", name(paused))
	}
	return err
}

// restore replaces the state by its own backup. A key that is deleted in between shows that this happened.
func (f *fullStore) restore(ctx context.Context) error {
	file, err := os.Create(f.path("snapshot"))
	if err != nil {
		return err
	}
	defer file.Close()
	if err := f.client.SnapshotSave(ctx, file, nil); err != nil {
		return err
	}
	if _, err := f.client.DeleteRange(ctx, client.Prefix("ballast/")); err != nil {
		return err
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	if _, err := f.client.SnapshotRestore(ctx, file, nil); err != nil {
		return err
	}
	if err := f.awaitReady(ctx); err != nil {
		return err
	}
	_, err = f.client.Get(ctx, "ballast/0")
	return err
}
