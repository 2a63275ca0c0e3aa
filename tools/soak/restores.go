package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"trivet/client"
	"trivet/jepsen-lite/cluster"
)

// checkRestores restores a backup of each shape, of about memoryBytes, into a member that has exactly the memory
// that trivet backup verify prints. That makes it the largest backup that the member admits.
func (c *soak) checkRestores(ctx context.Context, shapes []shape, memoryBytes int) error {
	for _, s := range shapes {
		r := restoreTrial{c, s, c.path(s.name)}
		if err := r.run(ctx, memoryBytes); err != nil {
			return fmt.Errorf("the largest admitted backup of %s: %w", s.name, err)
		}
	}
	return nil
}

// restoreTrial runs one member at a time, each a cluster of its own.
type restoreTrial struct {
	*soak
	shape shape
	files string // the directory of the source's data and backup
}

func (r restoreTrial) run(ctx context.Context, memoryBytes int) error {
	start, batches := time.Now(), memoryBytes/6*5/r.shape.itemBytes/batchItems
	if err := r.backUp(ctx, batches); err != nil {
		return err
	}
	neededMiB, err := r.neededMiB(ctx)
	if err != nil {
		return err
	}
	if _, err := r.restore(ctx, neededMiB-2); !errors.Is(err, client.ErrQuota) {
		return fmt.Errorf("it needs %d MiB, but a smaller member did not refuse it: %v", neededMiB, err)
	}
	peaksMiB, err := r.restore(ctx, neededMiB)
	if err != nil {
		return fmt.Errorf("with %d MiB: %w", neededMiB, err)
	}
	log.Printf("ok: %d items of %s restore and restart with %d MiB, in %v, with peaks of %v MiB",
		batches*batchItems, r.shape.name, neededMiB, time.Since(start).Round(time.Second), peaksMiB)
	return os.RemoveAll(r.files)
}

// withMember starts a member, calls f once it serves reads, and kills it.
func (r restoreTrial) withMember(ctx context.Context, m *cluster.Member, f func(*client.Client) error) (peakMiB int, err error) {
	if err := m.Spawn(); err != nil {
		return 0, err
	}
	defer m.Kill()
	var member *client.Client
	err = eventually(ctx, "waiting for the member", func() (err error) {
		if member, err = client.Open(ctx, client.Config{Endpoints: []string{m.URL()}, Timeout: patience}); err != nil {
			return err
		}
		if _, err = member.Get(ctx, "none"); errors.Is(err, client.ErrNotFound) {
			return nil
		}
		member.Close()
		return err
	})
	if err != nil {
		return 0, err
	}
	defer member.Close()
	err = f(member)
	return takePeakMiB(m.Process().PID()), err
}

// backUp fills a member without a memory limit, and takes its backup.
func (r restoreTrial) backUp(ctx context.Context, batches int) error {
	m, err := r.addSingle("n5")
	if err != nil {
		return err
	}
	m.Data, m.Args = filepath.Join(r.files, "data"), []string{"--quota", "8GiB"}
	_, err = r.withMember(ctx, m, func(source *client.Client) error {
		for i, field := range r.shape.indexes {
			if _, err := source.CreateIndex(ctx, fmt.Sprint("index", i), client.IndexSpec{Prefix: loadPrefix, Lenient: true, Fields: []client.IndexField{field}}); err != nil {
				return err
			}
		}
		var all errgroup.Group
		all.SetLimit(writers)
		for batch := range batches {
			all.Go(func() error {
				ops := make([]client.Op, batchItems)
				for i := range ops {
					ops[i] = r.shape.add(source, batch*batchItems+i)
				}
				_, err := source.Txn().Then(ops...).Commit(ctx)
				return err
			})
		}
		if err := errors.Join(all.Wait(), put(ctx, source, 0)); err != nil {
			return err
		}
		return execute(r.binary, "backup", "--endpoints", m.URL(), "--to", filepath.Join(r.files, "backup"))
	})
	return err
}

func (r restoreTrial) neededMiB(ctx context.Context) (int, error) {
	out, err := exec.CommandContext(ctx, r.binary, "backup", "verify", "--from", filepath.Join(r.files, "backup")).CombinedOutput()
	match := regexp.MustCompile(`an empty member needs (\d+) MiB of memory`).FindSubmatch(out)
	if err != nil || match == nil {
		return 0, fmt.Errorf("trivet backup verify: %v: %s", err, out)
	}
	return strconv.Atoi(string(match[1]))
}

// restore restores the backup on a new machine, and restarts its member. It returns the peak memory of both runs.
func (r restoreTrial) restore(ctx context.Context, memoryMiB int) (peaksMiB [2]int, err error) {
	paths, _ := filepath.Glob(filepath.Join(r.files, "backup/*/full/*")) // the pattern is valid
	if len(paths) != 1 {
		return peaksMiB, fmt.Errorf("the backup has %d snapshots", len(paths))
	}
	file, err := os.Open(paths[0])
	if err != nil {
		return peaksMiB, err
	}
	defer file.Close()
	m, err := r.addSingle("n5")
	if err != nil {
		return peaksMiB, err
	}
	d := disk(r.path(fmt.Sprint(r.shape.name, "-", memoryMiB)))
	defer d.unmount()
	if err := confine(m, memoryMiB<<20, d, 4*memoryMiB<<20); err != nil {
		return peaksMiB, err
	}
	for run := range peaksMiB {
		peaksMiB[run], err = r.withMember(ctx, m, func(member *client.Client) error {
			if run == 0 {
				if _, err := member.SnapshotRestore(ctx, file, nil); err != nil {
					return err
				}
			}
			if _, err := member.Get(ctx, "ballast/0"); err != nil {
				return err
			}
			return member.SnapshotSave(ctx, io.Discard, nil) // as the member soon does for itself
		})
		if err != nil {
			break
		}
	}
	return peaksMiB, err
}
