package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"trivet/client"
	"trivet/internal/backup/target"
	"trivet/internal/logstream"
)

// Source is the cluster. *client.Client is one.
type Source interface {
	// SnapshotSave writes a snapshot of the present state.
	SnapshotSave(ctx context.Context, w io.Writer, progress func(bytes int64)) error
	// LogSave writes log entries from an index on; see client.Client.
	LogSave(ctx context.Context, fromIndex uint64, wait time.Duration, w io.Writer) error
}

var _ Source = (*client.Client)(nil)

// Config is what an Archiver needs.
type Config struct {
	Source Source
	Target target.Target
	Keys   Keys
	// Every is how much of the log is lost at most if the cluster and this process end together: a second to a minute.
	Every time.Duration
	// FullEvery is how often a snapshot is taken.
	FullEvery time.Duration
	// Keep is how long any moment can be restored. What is older is removed, but never before there is a verified
	// snapshot that is at least a day old. 0 is for ever.
	Keep time.Duration
	// Replay verifies each snapshot by replaying the log since the one before. That takes as much memory as a member
	// of the cluster has. Without it, each is only read back.
	Replay bool
	// Spool is the folder for a snapshot on its way; empty for the system's.
	Spool  string
	Logger *slog.Logger
	// Report is called whenever one of the figures has changed, by one goroutine at a time. May be nil.
	Report func(Report)
}

// Archiver copies a cluster's log into a target while the cluster writes it, and takes snapshots now and then.
//
// Goroutines, all ended by Run: the caller's copies the log (logs.go); another takes snapshots and verifies them
// (fulls.go).
type Archiver struct {
	cfg Config

	mu     sync.Mutex
	report Report
}

// New returns an Archiver.
func New(cfg Config) *Archiver { return &Archiver{cfg: cfg} }

// The pauses after something has failed.
const (
	firstPause = time.Second
	mostPause  = time.Minute
	// finishTime is how long what was received may take to get to the target when the archiver stops.
	finishTime = 10 * time.Second
)

// errOtherCluster ends the work on an archive if the cluster is another one now: it was recovered, or began anew.
var errOtherCluster = errors.New("the cluster is another one now")

// Run archives until ctx ends, and then returns nil. Whatever the cluster and the target do, it goes on: it logs what
// fails, and tries again. The error is for what only a person can mend: at the start, that the target cannot be read,
// or is encrypted and there are no recipients, or that the cluster refuses the caller; later, that the cluster has lost what it had acknowledged.
func (a *Archiver) Run(ctx context.Context) error {
	for started := false; ; started = true {
		header, err := a.identify(ctx, !started)
		if ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
		archive := &Archive{folderOf(header.Cluster, header.Seed), a.cfg.Target, a.cfg.Keys}
		err = a.archive(ctx, archive, header)
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, errOtherCluster):
			a.cfg.Logger.Warn("the cluster was recovered or began anew; its backup begins anew too", "before", archive.Folder)
		default:
			return err
		}
	}
}

// identify asks which cluster it is, and where its log ends.
func (a *Archiver) identify(ctx context.Context, first bool) (logstream.Header, error) {
	for pause := firstPause; ; pause = min(2*pause, mostPause) {
		header, err := a.present(ctx)
		if err == nil || ctx.Err() != nil || first && !retryable(err) {
			return header, explainSource(err)
		}
		a.failed("the cluster does not answer", err)
		sleep(ctx, pause)
	}
}

// present returns the beginning of a log stream that begins with the next entry.
func (a *Archiver) present(ctx context.Context) (logstream.Header, error) {
	p := piece{}
	if err := a.cfg.Source.LogSave(ctx, 0, 0, &p.raw); err != nil {
		return logstream.Header{}, err
	}
	err := p.parse()
	return p.header, err
}

// retryable reports whether the same call may succeed later without anybody doing something.
func retryable(err error) bool {
	var e *client.Error
	return errors.As(err, &e) && e.Retryable
}

// explainSource adds what to do to an error of the cluster.
func explainSource(err error) error {
	switch {
	case errors.Is(err, client.ErrUnauthenticated), errors.Is(err, client.ErrPermissionDenied):
		return fmt.Errorf("%w: backups take an admin's token (trivet token create backup --admin)", err)
	case errors.Is(err, client.ErrNotFound):
		return fmt.Errorf("%w: the members are of a version that does not serve its log: upgrade them first", err)
	}
	return err
}

// session is the work on one archive.
type session struct {
	*Archiver
	archive *Archive
	header  logstream.Header
	// wanted has a value if a snapshot is needed now.
	wanted chan struct{}

	mu sync.Mutex
	// through is the last entry that is in the target. moved is closed when it changes.
	through uint64
	moved   chan struct{}
}

// archive copies the log and takes snapshots until ctx ends or something goes wrong for good.
func (a *Archiver) archive(ctx context.Context, archive *Archive, header logstream.Header) error {
	s := &session{Archiver: a, archive: archive, header: header, wanted: make(chan struct{}, 1), moved: make(chan struct{})}
	fulls, err := archive.Fulls(ctx)
	if err != nil {
		return err
	}
	if err := archive.checkEncryption(fulls); err != nil {
		return err
	}
	checks, err := archive.Checks(ctx)
	if err != nil {
		return err
	}
	next := header.First
	if len(fulls) > 0 {
		newest := fulls[len(fulls)-1]
		logs, err := archive.Logs(ctx, newest.Index)
		if err != nil {
			return err
		}
		_, through := cover(logs, newest.Index+1, ^uint64(0))
		next = through + 1
	}
	if next > header.First {
		// Another archiver may have written what has come since.
		if now, err := a.present(ctx); err == nil && now.Seed == header.Seed {
			header.First = max(header.First, now.First)
		}
	}
	if next > header.First {
		return fmt.Errorf("the cluster's log ends with entry %d, and %s has entries up to %d: the cluster has lost what it had acknowledged, "+
			"or was put back to an older copy of its folders; keep that backup, and give --to another place", header.First-1, archive.where(""), next-1)
	}
	if len(fulls) > 0 && !fulls[len(fulls)-1].Encrypted && archive.keys.encrypts() {
		s.want() // checkEncryption looks only at the newest snapshot, so take an encrypted one now
	}
	s.through = next - 1
	a.update(func(r *Report) { r.begin(archive.Folder, fulls, checks) })
	a.cfg.Logger.Info("backing up", "to", archive.where(""), "from_index", next, "snapshots", len(fulls), "encrypted", archive.keys.encrypts())

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var fulling sync.WaitGroup
	fulling.Go(func() {
		if err := s.takeFulls(ctx, fulls); err != nil {
			cancel(err)
		}
	})
	err = s.copyLog(ctx, next)
	cancel(err)
	fulling.Wait()
	return context.Cause(ctx)
}

// want has a snapshot taken now.
func (s *session) want() {
	select {
	case s.wanted <- struct{}{}:
	default:
	}
}

// advance records that the target has the log up to an entry.
func (s *session) advance(through uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.through = through
	close(s.moved)
	s.moved = make(chan struct{})
}

// await returns once the target has the log up to an entry.
func (s *session) await(ctx context.Context, index uint64) error {
	for {
		s.mu.Lock()
		through, moved := s.through, s.moved
		s.mu.Unlock()
		if through >= index {
			return nil
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// failed logs and counts a failure that is tried again.
func (a *Archiver) failed(what string, err error) {
	a.cfg.Logger.Warn(what+"; it is tried again", "error", explainSource(err))
	a.update(func(r *Report) { r.Failures++ })
}

// sleep returns after d, or when ctx ends.
func sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
