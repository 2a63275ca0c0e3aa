package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"trivet/cmd/trivet/internal/backup/target"
)

// Archive is the backup of one history of one cluster.
type Archive struct {
	// Name is the archive's directory in the target.
	Name string
	// Spool is the directory for the temporary file that replaying a logged snapshot restore needs; empty for
	// the system's temporary directory.
	Spool string
	// memoryBytes, if not 0, replaces the process's memory limit.
	memoryBytes uint64

	target target.Target
	keys   Keys
	// superseded is set by Series.For if another archive of the series extends beyond this one. The end of this
	// archive then counts as a gap.
	superseded bool
	// history is set by Archives to the number of the latest generation, up to and including this one, that was
	// started because of a rollback; 0 if there is none.
	history uint64
}

// directories returns every top-level directory as an Archive, ordered by cluster and generation.
func directories(ctx context.Context, t target.Target, keys Keys) ([]*Archive, error) {
	names, err := t.Dirs(ctx)
	var all []*Archive
	for _, name := range names {
		all = append(all, &Archive{Name: name, target: t, keys: keys})
	}
	slices.SortStableFunc(all, func(a, b *Archive) int {
		x, y := a.generation(), b.generation()
		return cmp.Or(cmp.Compare(x.cluster, y.cluster), cmp.Compare(x.number, y.number))
	})
	return all, err
}

// Archives returns the archives in a target, ordered by cluster and generation, including those without a
// snapshot. It skips directories that hold only anchors, which failed backups leave behind. It fails if there
// is no archive.
func Archives(ctx context.Context, t target.Target, keys Keys) ([]*Archive, error) {
	all, err := directories(ctx, t, keys)
	if err != nil {
		return nil, err
	}
	var found []*Archive
	for i, a := range all {
		if g := a.generation(); g.cause == causeRollback {
			a.history = g.number
		} else if i > 0 && g.cluster == all[i-1].generation().cluster {
			a.history = all[i-1].history
		}
		// Unreadable directories such as lost+found are skipped. An unreadable archive is kept, and fails when it is
		// used: skipping it could select an older one.
		empty, err := a.empty(ctx)
		if err == nil && !empty || err != nil && clusterName.MatchString(a.generation().cluster) {
			found = append(found, a)
		}
	}
	switch {
	case len(found) > 0:
		return found, nil
	case slices.ContainsFunc(all, func(a *Archive) bool { return a.Name+"/" == fullDir }):
		return nil, fmt.Errorf("%s is a single archive: specify its parent directory, which was the backup's --to", t)
	}
	return nil, fmt.Errorf("%s has no backups: check that it is the --to of trivet backup", t)
}

func (a *Archive) generation() generation { return parseGeneration(a.Name) }

func (a *Archive) empty(ctx context.Context) (bool, error) {
	if fulls, err := a.Fulls(ctx); err != nil || len(fulls) > 0 {
		return false, err
	}
	index, err := a.lastIndex(ctx)
	return index == 0, err
}

// lastIndex returns the index of the last log entry that the archive's segments, snapshots or recorded checks
// cover.
func (a *Archive) lastIndex(ctx context.Context) (uint64, error) {
	c, err := a.listSnapshots(ctx)
	if err != nil {
		return 0, err
	}
	logs, err := a.Logs(ctx, c.end)
	return max(c.end, last(logs).Last), err
}

// list returns the objects in one of the archive's directories whose names parse and sort after the given name.
func list[T any](ctx context.Context, a *Archive, dir, after string, parse func(target.Object) (T, bool)) ([]T, error) {
	if after != "" {
		after = a.path(dir + after)
	}
	objects, err := a.target.List(ctx, a.path(dir), after)
	var found []T
	for _, o := range objects {
		o.Name = strings.TrimPrefix(o.Name, a.path(""))
		if v, ok := parse(o); ok {
			found = append(found, v)
		}
	}
	return found, err
}

// Fulls returns the snapshots in log order.
func (a *Archive) Fulls(ctx context.Context) ([]Full, error) {
	return list(ctx, a, fullDir, "", func(o target.Object) (Full, bool) {
		f, ok := parseFull(o.Name)
		f.Bytes = o.Size
		return f, ok
	})
}

// Logs returns the segments that contain entries after the given index, ordered by their last entry.
func (a *Archive) Logs(ctx context.Context, after uint64) ([]Log, error) {
	return list(ctx, a, logDir, fmt.Sprintf("%016d", after+1), func(o target.Object) (Log, bool) { return parseLog(o.Name) })
}

// Checks returns the recorded verification results in log order.
func (a *Archive) Checks(ctx context.Context) ([]Check, error) {
	return list(ctx, a, checkDir, "", func(o target.Object) (Check, bool) { return parseCheck(o.Name) })
}

func (a *Archive) anchors(ctx context.Context) ([]anchor, error) {
	return list(ctx, a, anchorDir, "", func(o target.Object) (anchor, bool) { return parseAnchor(o.Name) })
}

// corruptLogs returns the segments that a verification has marked as corrupt.
func (a *Archive) corruptLogs(ctx context.Context) ([]Log, error) {
	return list(ctx, a, corruptDir, "", func(o target.Object) (Log, bool) { return parseLog(strings.TrimPrefix(o.Name, corruptDir)) })
}

// path returns an object's name within the target.
func (a *Archive) path(name string) string { return a.Name + "/" + name }

// where returns an object's location for use in messages.
func (a *Archive) where(name string) string {
	return strings.TrimSuffix(a.target.String(), "/") + "/" + a.path(name)
}

// Where returns a snapshot's location for use in messages.
func (a *Archive) Where(f Full) string { return a.where(f.name()) }

// create stores an object. An existing object of that name counts as success: it comes from another archiver, or from
// an attempt whose response was lost.
func (a *Archive) create(ctx context.Context, name string, r io.ReaderAt, size int64) error {
	err := a.target.Create(ctx, a.path(name), r, size)
	if errors.Is(err, target.ErrExists) {
		return nil
	}
	return err
}

// write is create for content in memory.
func (a *Archive) write(ctx context.Context, name string, content []byte) error {
	return a.create(ctx, name, bytes.NewReader(content), int64(len(content)))
}

// checkWritable fails if the archive does not accept new objects.
func (a *Archive) checkWritable(ctx context.Context) error {
	name := logDir + ".probe-" + rand.Text()
	if err := a.write(ctx, name, nil); err != nil {
		return fmt.Errorf("cannot write to %s: %w", a.target, err)
	}
	_ = a.target.Remove(ctx, a.path(name)) // an append-only target keeps the probe, and readers ignore it
	return nil
}

// last returns the last element of s, or the zero value if s is empty.
func last[T any](s []T) (v T) {
	if len(s) > 0 {
		v = s[len(s)-1]
	}
	return v
}
