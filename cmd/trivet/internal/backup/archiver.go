package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"trivet/client"
	"trivet/cmd/trivet/internal/backup/target"
)

// Config configures an Archiver.
type Config struct {
	Source Source
	Target target.Target
	Keys   Keys
	// Every is the interval between log segments, from a second to a minute. The writes of one interval can be
	// lost if the cluster and this process fail together.
	Every time.Duration
	// FullEvery is the interval between snapshots.
	FullEvery time.Duration
	// Keep is the retention period, which is raised to a day if it is shorter; 0 keeps everything. Objects are
	// removed only once they precede a verified snapshot that is at least that old.
	Keep time.Duration
	// Replay verifies each snapshot by replaying the log from the previous one, which needs as much memory as a
	// member. If Replay is false, or Keys cannot decrypt the backup, only checksums are compared.
	Replay bool
	// Spool is the directory for temporary snapshot files; empty for the system default.
	Spool string
	// Logger is required.
	Logger *slog.Logger
	// Report, if not nil, is called whenever a metric changes. Calls are serialized.
	Report func(Report)
}

// Archiver continuously copies a cluster's log to a target and takes periodic snapshots.
//
// The goroutine that calls Run copies the log (logs.go). A second one, which Run joins, takes and verifies snapshots
// (monitor.go).
type Archiver struct {
	cfg       Config
	retention retention

	mu     sync.Mutex
	report Report
}

// New returns an Archiver. It contacts neither the cluster nor the target.
func New(cfg Config) *Archiver {
	return &Archiver{cfg: cfg, retention: retention{stalls: map[int64]stall{}}}
}

// Bounds of the exponential backoff between retries.
const (
	minBackoff = time.Second
	maxBackoff = time.Minute
)

// Run archives until ctx is canceled, and then returns nil. When the cluster's history changes, it starts a new
// archive.
//
// At startup, it fails on any error other than a retryable cluster error, a history change or a full target;
// for example, if the cluster rejects the caller or the target is not writable. Afterward, it fails only if it
// would write plaintext beside an encrypted archive, or if the endpoints switch to an unrelated cluster. All other
// failures are logged and retried.
func (a *Archiver) Run(ctx context.Context) error {
	started := false
	for backoff := minBackoff; ctx.Err() == nil; {
		began := time.Now()
		s, err := a.attach(ctx)
		if err == nil {
			started, backoff = true, minBackoff
			err = s.run(ctx)
		}
		switch {
		case ctx.Err() != nil:
		case errors.Is(err, client.ErrWrongCluster):
			return fmt.Errorf("the endpoints now serve a different cluster; restart the backup to start an archive for it: %w", err)
		case historyChanged(err):
			a.cfg.Logger.Warn("the cluster no longer matches the archive; checking where to continue")
			sleep(ctx, minBackoff-time.Since(began))
		case errors.Is(err, errNoRecipient), !started && !retryable(err) && !errors.Is(err, target.ErrFull):
			return explainSource(err)
		default:
			a.failed("cannot start the backup", err)
			sleep(ctx, backoff)
			backoff = min(2*backoff, maxBackoff)
		}
	}
	return nil
}

// session writes one archive, for as long as the cluster provably continues it.
type session struct {
	*Archiver
	archive *Archive
	cluster clusterLog
	// gaplessFrom is the index after which every entry should be in the archive.
	gaplessFrom uint64

	mu sync.Mutex
	// position is the last entry copied. Only the log goroutine changes it, and closes moved when it does. If
	// the cluster had already compacted the entry at which the archive starts, position.compare is nil until
	// the first segment is stored.
	position mark
	moved    chan struct{}
	// Every write acknowledged before copiedAt is at or before position.
	copiedAt time.Time
	// restorable is true if the last audit found that a snapshot and the log after it reach position, and no
	// loss is waiting for a new snapshot.
	restorable bool
}

// attach finds the cluster's archive and the entry to continue after.
func (a *Archiver) attach(ctx context.Context) (*session, error) {
	header, _, err := peek(ctx, a.cfg.Source, 0)
	if err != nil {
		return nil, err
	}
	s := &session{Archiver: a, cluster: clusterLog{a.cfg.Source, header.Cluster, header.Seed}, moved: make(chan struct{})}
	if s.archive, err = a.locate(ctx, s.cluster); err != nil {
		return nil, err
	}
	end, err := s.archive.end(ctx)
	if err != nil {
		return nil, err
	}
	if end.index == 0 {
		err = s.startAt(ctx, header.First-1)
	} else {
		err = s.resume(ctx, end)
	}
	if err == nil {
		err = s.archive.checkWritable(ctx)
	}
	s.makeRoom(ctx, err)
	return s, err
}

// startAt starts an empty archive at the cluster's last entry.
func (s *session) startAt(ctx context.Context, index uint64) error {
	s.position, s.gaplessFrom = mark{index: index}, index
	e, err := s.cluster.entry(ctx, index)
	if errors.Is(err, errUnproven) {
		return nil
	} else if err != nil {
		return err
	}
	s.position = markOf(e)
	return s.archive.writeAnchor(ctx, e)
}

// resume sets the position from which to continue an existing archive. It prefers the point at which the
// archived log breaks off, and tries later points, up to end, if the cluster has compacted that entry. Starting
// early refills segments lost since the last snapshot, and copies the log before any one-off snapshots taken
// while no archiver was running.
func (s *session) resume(ctx context.Context, end mark) error {
	c, err := s.archive.Contents(ctx)
	if err != nil {
		return err
	}
	logEnd := last(c.logs).Last
	var span Span // the last span that has log segments, or else the first span
	for i, candidate := range c.Spans {
		if i == 0 || candidate.Fulls[0].Index <= logEnd {
			span = candidate
		}
	}
	s.gaplessFrom = span.First.Index
	for _, index := range slices.Compact([]uint64{span.Through, logEnd, last(c.Spans).Through, end.index}) {
		if index == 0 || index < span.Through {
			continue
		}
		e, err := s.cluster.entry(ctx, index)
		if errors.Is(err, errUnproven) {
			continue
		} else if err != nil {
			return err
		}
		if archived := max(logEnd, span.Through); index > archived && archived > 0 {
			s.gaplessFrom = index
			s.cfg.Logger.Warn("the archive has a gap, because the cluster has compacted its log", "missing_from", archived+1, "missing_to", index)
			s.update(func(r *Report) { r.Gaps++ })
		}
		s.position = markOf(e)
		return s.cluster.contains(ctx, end) // check end again, so that e is known to belong to the archive's history
	}
	return errUnproven
}

// run copies the log and takes snapshots until ctx is canceled or the history changes.
func (s *session) run(ctx context.Context) error {
	s.update(func(r *Report) {
		if r.Archive != s.archive.Name {
			r.Archive, r.Covered = s.archive.Name, time.Time{}
			r.setSnapshots(Contents{})
		}
	})
	s.cfg.Logger.Info("backing up", "to", s.archive.where(""), "from_index", s.position.index+1, "encrypted", s.cfg.Keys.encrypts())
	active, stop := context.WithCancelCause(ctx)
	var snapshots sync.WaitGroup
	snapshots.Go(func() { stop((&monitor{session: s}).run(ctx, active)) })
	stop(s.copyLog(active))
	snapshots.Wait()
	return context.Cause(active)
}

// advance records that the log was copied up to an entry.
func (s *session) advance(position mark) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.position = position
	close(s.moved)
	s.moved = make(chan struct{})
}

// copied returns the index of the last entry copied, and a channel that is closed when that changes.
func (s *session) copied() (uint64, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.position.index, s.moved
}

// await waits until the log was copied up to an index, and reports whether that happened before ctx was canceled.
func (s *session) await(ctx context.Context, index uint64) bool {
	for {
		through, moved := s.copied()
		if through >= index {
			return true
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return false
		}
	}
}

// updateCovered applies a change to copiedAt or restorable. Report.Covered advances only while the archive is restorable.
func (s *session) updateCovered(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	if s.restorable && !s.copiedAt.IsZero() {
		s.update(func(r *Report) { r.Covered = s.copiedAt })
	}
}

// failed logs and counts a failure that will be retried.
func (a *Archiver) failed(what string, err error) {
	a.cfg.Logger.Warn(what+"; will retry", "error", explainSource(err))
	a.update(func(r *Report) { r.Failures++ })
}

// retry calls attempt at least once, and until it succeeds or ctx is canceled. It returns the last error.
func (s *session) retry(ctx context.Context, what string, attempt func() error) error {
	for backoff := minBackoff; ; backoff = min(2*backoff, maxBackoff) {
		err := attempt()
		if err == nil || ctx.Err() != nil {
			return err
		}
		s.failed(what, err)
		s.makeRoom(ctx, err)
		sleep(ctx, backoff)
	}
}

// sleep returns after d, or when ctx is canceled.
func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
