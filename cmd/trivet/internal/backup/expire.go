package backup

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"syscall"
	"time"

	"trivet/cmd/trivet/internal/backup/target"
)

// minRetention is how old a verified snapshot must be before anything older is removed. It leaves time to notice that
// the snapshot already contains a mistake.
const minRetention = 24 * time.Hour

// Expiry is the result of Archive.Expire.
type Expiry struct {
	// Removed is the number of objects removed.
	Removed int
	// Base is the newest verified, intact snapshot taken at or before the start of the retention period; zero
	// if there is none.
	Base Full
	// Corrupt has an error for each snapshot that was rejected as the base because rereading it revealed
	// corruption.
	Corrupt []error
}

// retention is the state kept between expiries of old backups. Its mutex is held throughout an expiry, which
// both the log goroutine and the snapshot goroutine can start.
type retention struct {
	sync.Mutex
	// applied is the start of the retention period that was last applied.
	applied time.Time
	// stalls records how long the backup waited for the target after each snapshot. The key is the snapshot's
	// time in Unix milliseconds.
	stalls map[int64]stall
	// failedAt is when an expiry last failed. Until pause has elapsed since then, a full target triggers no new
	// expiry.
	failedAt time.Time
	pause    time.Duration
}

// maxExpiryPause bounds the exponential backoff of expiries that fail, as in a bucket that denies removals.
const maxExpiryPause = time.Hour

// stall is a period during which the backup waited for the target, measured on this process's monotonic clock.
type stall struct{ first, last time.Time }

// noteUpload records the duration of a snapshot's upload as a stall, because a snapshot that had to wait for
// space is already old when it is stored.
func (s *session) noteUpload(f Full, began time.Time) {
	if s.cfg.Keep > 0 {
		s.retention.Lock()
		defer s.retention.Unlock()
		s.retention.stalls[f.At.UnixMilli()] = stall{began, time.Now()}
	}
}

// expire applies the retention period at startup and after a snapshot.
func (s *session) expire(ctx context.Context) { s.tryExpiry(ctx, false) }

// makeRoom applies the retention period if err shows that the target or the spool directory is full; the two
// may share a disk. It removes nothing that expire would keep.
func (s *session) makeRoom(ctx context.Context, err error) {
	if errors.Is(err, target.ErrFull) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		s.tryExpiry(ctx, true)
	}
}

func (s *session) tryExpiry(ctx context.Context, full bool) {
	if s.cfg.Keep <= 0 {
		return
	}
	s.retention.Lock()
	defer s.retention.Unlock()
	if err := s.applyRetention(ctx, full); err != nil && ctx.Err() == nil {
		s.failed("cannot remove expired backups", err)
	}
}

// applyRetention expires the current archive and the cluster's earlier ones.
func (s *session) applyRetention(ctx context.Context, full bool) error {
	all, err := s.generations(ctx, s.cluster)
	if err != nil {
		return err
	}
	oldest, err := s.retainFrom(ctx, all, full)
	// Expiry rereads a snapshot, which is too expensive to repeat at every failed write.
	r := &s.retention
	if err != nil || oldest.IsZero() || full && (oldest.Equal(r.applied) || time.Since(r.failedAt) < r.pause) {
		return err
	}
	covered := false // whether a later archive covers the start of the retention period
	for _, a := range slices.Backward(all) {
		var e Expiry
		switch {
		case a.generation().number > s.archive.generation().number:
			continue
		case covered && a.Name != s.archive.Name:
			e.Removed, err = a.removeIfOlder(ctx, oldest)
		default:
			e, err = a.Expire(ctx, oldest)
			covered = e.Base.Index != 0
		}
		for _, err := range e.Corrupt {
			s.alarm("an old snapshot is corrupt; keeping the one before it", err)
		}
		if e.Removed > 0 {
			s.cfg.Logger.Info("removed old backups", "archive", a.Name, "objects", e.Removed)
		}
		if err != nil {
			r.failedAt, r.pause = time.Now(), min(max(2*r.pause, maxBackoff), maxExpiryPause)
			return err
		}
	}
	r.applied, r.pause = oldest, 0
	maps.DeleteFunc(r.stalls, func(at int64, _ stall) bool { return at < oldest.UnixMilli() })
	return nil
}

// snapshotSlack is how much later than scheduled a snapshot may plausibly be.
const snapshotSlack = time.Hour

// retainFrom returns the start of the retention period, or zero if the backups do not span that long.
//
// A clock that jumps ahead would expire everything, and the leader's clock is no safeguard, because it may be
// the same clock. So the period is measured as the sum of the intervals between snapshots. The latest
// implausibly long interval counts as only snapshotSlack. Earlier ones count as up to a day, so that a backup
// that is stopped every night still expires.
//
// A full target receives no snapshots, so nothing in it would ever expire. The time for which this process has
// seen the target full therefore counts as well. full says whether the target is full now.
func (s *session) retainFrom(ctx context.Context, all []*Archive, full bool) (time.Time, error) {
	keep, stalls := max(s.cfg.Keep, minRetention), s.retention.stalls
	next, age, outage := time.Now(), time.Duration(0), snapshotSlack
	for _, a := range slices.Backward(all) {
		fulls, err := a.Fulls(ctx)
		if err != nil {
			return time.Time{}, err
		}
		for _, f := range slices.Backward(fulls) {
			interval := next.Sub(f.At)
			if interval < 0 {
				continue // a clock that jumps repeatedly must not count the same period twice
			}
			stalled := stalls[f.At.UnixMilli()]
			if full { // f is the newest snapshot
				now := time.Now()
				stalled, full = stall{cmp.Or(stalled.first, now), now}, false
				stalls[f.At.UnixMilli()] = stalled
			}
			if waited := stalled.last.Sub(stalled.first); interval > s.cfg.FullEvery+snapshotSlack+waited {
				interval, outage = min(interval, outage+waited), 24*time.Hour
			}
			if next, age = f.At, age+interval; age >= keep {
				return f.At, nil
			}
		}
	}
	return time.Time{}, nil
}

// Expire removes the objects that are not needed to restore any time from oldest on. It first rereads the snapshot that
// would become the oldest, and falls back to an earlier one if that is corrupt.
func (a *Archive) Expire(ctx context.Context, oldest time.Time) (e Expiry, err error) {
	c, err := a.listSnapshots(ctx)
	if err != nil {
		return e, err
	}
	// Stop at the first snapshot within the retention period, so that a later snapshot that a wrong clock dated
	// too early cannot expire the recent snapshots before it.
	old := c.fulls
	if i := slices.IndexFunc(old, func(f Full) bool { return f.At.After(oldest) && !inFuture(f.At) }); i >= 0 {
		old = old[:i]
	}
	v := a.Verifier()
	for _, f := range slices.Backward(old) {
		if f.At.After(oldest) || !isVerified(f, c.checks) {
			continue
		}
		if err := a.checkSnapshot(ctx, f); errors.Is(err, ErrCorrupt) {
			v.noteCorrupt(err)
			e.Corrupt = append(e.Corrupt, err)
			continue
		} else if err != nil {
			return e, err
		}
		e.Base = f
		e.Removed, err = a.removeBefore(ctx, c, f)
		break
	}
	if saveErr := v.Save(ctx); !errors.Is(saveErr, target.ErrFull) { // if the target is full, the next expiry finds the corruption again
		err = errors.Join(err, saveErr)
	}
	return e, err
}

// removeIfOlder removes the whole archive, unless its last segment or last snapshot is dated after oldest.
func (a *Archive) removeIfOlder(ctx context.Context, oldest time.Time) (removed int, err error) {
	c, err := a.Contents(ctx)
	if err != nil || last(c.logs).At.After(oldest) || last(c.fulls).At.After(oldest) {
		return 0, err
	}
	return a.removeBefore(ctx, c, Full{Index: maxNumber})
}

// removeBefore removes everything that precedes base. Snapshots are removed before the log, so that an
// interruption leaves no gap.
func (a *Archive) removeBefore(ctx context.Context, c Contents, base Full) (removed int, err error) {
	logs, logErr := a.Logs(ctx, 0)
	corrupt, corruptErr := a.corruptLogs(ctx)
	anchors, anchorErr := a.anchors(ctx)
	idle, idleErr := a.idleMarks(ctx)
	if err := errors.Join(logErr, corruptErr, anchorErr, idleErr); err != nil {
		return 0, err
	}
	removeIf := func(expired bool, name string) {
		if expired && err == nil {
			if err = a.target.Remove(ctx, a.path(name)); err == nil {
				removed++
			}
		}
	}
	for _, f := range c.fulls {
		removeIf(f.stem() < base.stem(), f.name())
	}
	for _, check := range c.checks {
		removeIf(check.stem() < base.stem(), check.name())
	}
	for _, l := range logs {
		removeIf(l.Last <= base.Index, l.name())
	}
	for _, l := range corrupt {
		removeIf(l.Last <= base.Index, corruptDir+l.name())
	}
	for _, n := range anchors {
		removeIf(n.index < base.Index, n.name())
	}
	for _, m := range idle {
		removeIf(m.index < base.Index, m.name())
	}
	return removed, err
}
