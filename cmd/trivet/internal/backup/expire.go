package backup

import (
	"context"
	"errors"
	"slices"
	"time"
)

// minRetention is how old a verified snapshot must be before anything older is removed. It leaves time to notice that
// the snapshot already contains a mistake.
const minRetention = 24 * time.Hour

// Expiry is the result of Archive.Expire.
type Expiry struct {
	// Removed is the number of objects removed.
	Removed int
	// Base is the intact snapshot that covers the start of the retention period; zero if the archive has none that old.
	Base Full
	// Corrupt has an error for each snapshot that could not become the base.
	Corrupt []error
}

// expire applies the retention period to the current archive and the cluster's earlier ones.
func (m *monitor) expire(ctx context.Context) error {
	if m.cfg.Keep <= 0 {
		return nil
	}
	all, err := m.generations(ctx, m.cluster)
	if err != nil {
		return err
	}
	oldest, err := m.retainFrom(ctx, all)
	if err != nil || oldest.IsZero() {
		return err
	}
	covered := false // by a later archive
	for _, a := range slices.Backward(all) {
		var e Expiry
		switch {
		case a.generation().number > m.archive.generation().number:
			continue
		case covered && a.Name != m.archive.Name:
			e.Removed, err = a.removeIfOlder(ctx, oldest)
		default:
			e, err = a.Expire(ctx, oldest)
			covered = e.Base.Index != 0
		}
		for _, err := range e.Corrupt {
			m.alarm("an old snapshot is corrupt; keeping the one before it", err)
		}
		if e.Removed > 0 {
			m.cfg.Logger.Info("removed old backups", "archive", a.Name, "objects", e.Removed)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// snapshotSlack is how much later than scheduled a snapshot may plausibly be.
const snapshotSlack = time.Hour

// retainFrom returns the start of the retention period, or zero if the backups do not span that long.
//
// A clock that jumps ahead would expire everything, and the leader's is no safeguard, because it may be the same clock.
// So the period must also be filled with snapshots. The latest implausibly long interval between two counts as
// snapshotSlack. Earlier ones count as up to a day, so that a backup that is stopped every night still expires.
func (m *monitor) retainFrom(ctx context.Context, all []*Archive) (time.Time, error) {
	keep := max(m.cfg.Keep, minRetention)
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
			if interval > m.cfg.FullEvery+snapshotSlack {
				interval, outage = min(interval, outage), 24*time.Hour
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
	// A snapshot dated too early by a wrong clock must not expire the recent ones before it.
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
	return e, errors.Join(err, v.Save(ctx))
}

// removeIfOlder removes the whole archive unless it contains anything written after oldest.
func (a *Archive) removeIfOlder(ctx context.Context, oldest time.Time) (removed int, err error) {
	c, err := a.Contents(ctx)
	if err != nil || last(c.logs).At.After(oldest) || last(c.fulls).At.After(oldest) {
		return 0, err
	}
	return a.removeBefore(ctx, c, Full{Index: maxNumber})
}

// removeBefore removes everything that precedes base. Snapshots go before the log, so that an interruption leaves no gap.
func (a *Archive) removeBefore(ctx context.Context, c Contents, base Full) (removed int, err error) {
	logs, logErr := a.Logs(ctx, 0)
	corrupt, corruptErr := a.corruptLogs(ctx)
	anchors, anchorErr := a.anchors(ctx)
	if err := errors.Join(logErr, corruptErr, anchorErr); err != nil {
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
	return removed, err
}
