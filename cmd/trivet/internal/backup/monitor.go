package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"trivet/cmd/trivet/internal/backup/target"
)

// auditInterval is how often the archive is listed to confirm that its latest state can be restored.
const auditInterval = time.Minute

// monitor is the state of the snapshot goroutine.
type monitor struct {
	*session
	// base is the newest usable snapshot as of the last scrub or audit. Taking a snapshot clears it until the
	// next audit.
	base Full
	// needed is set if a snapshot is required regardless of the schedule.
	needed bool
	// broken is set when the newest snapshot or the log after it is found to be lost or unreadable. It stays
	// set until the next snapshot, so that the problem is reported once.
	broken bool
	// takenAt is when this process last completed a snapshot.
	takenAt time.Time
	// reported holds the indexes of the snapshots whose preceding log was already reported as lost.
	reported []uint64
}

// run takes snapshots when they are due or needed, until active is canceled or the history changes.
//
// A snapshot in flight is interrupted only by ctx. If a target is too slow to keep up with the log, every
// session ends in a gap and cancels active, so the target would otherwise never receive a snapshot.
func (m *monitor) run(ctx, active context.Context) error {
	if err := m.scrub(active); err != nil && active.Err() == nil {
		m.alarm("cannot read the existing archive; taking a new snapshot", err)
		m.broken = true
	}
	m.expire(active)
	for backoff := minBackoff; active.Err() == nil; {
		what := "cannot list the archive"
		due, err := m.audit(active)
		if err != nil {
			m.updateCovered(func() { m.restorable = false })
		} else if wait := time.Until(due); wait > 0 && !m.needed {
			sleep(active, min(wait, auditInterval))
		} else {
			what, err = "cannot take a snapshot", m.snapshot(ctx, active)
		}
		switch {
		case err == nil || active.Err() != nil:
			backoff = minBackoff
		case historyChanged(err):
			return err
		default:
			m.failed(what, err)
			m.makeRoom(active, err)
			sleep(active, backoff)
			backoff = min(2*backoff, maxBackoff)
		}
	}
	return nil
}

// scrub reads the newest snapshot and the log after it, which may have been corrupted while no archiver was running. It
// records what is corrupt, and the first audit acts on that.
func (m *monitor) scrub(ctx context.Context) error {
	c, err := m.archive.listSnapshots(ctx)
	if m.base = last(c.usable()); err != nil || m.base.Index == 0 {
		return err
	}
	// Take a new snapshot if the newest one was never verified. Also take one if encryption was just enabled,
	// because checkEncryption looks only at the newest snapshot.
	m.needed = c.Verified(m.base) == "no" || m.cfg.Keys.encrypts() && !m.base.Encrypted
	through, _ := m.copied()
	r, err := m.archive.readLog(ctx, m.base.Index, through)
	if err != nil {
		return err
	}
	r.checkSums(ctx)
	problems := append(r.skipped, m.archive.checkSnapshot(ctx, m.base))
	v := m.archive.Verifier()
	v.noteCorrupt(problems...)
	return errors.Join(append(slices.DeleteFunc(problems, isLoss), v.Save(ctx))...)
}

// audit updates the report from a listing of the archive, and returns when the next scheduled snapshot is due.
func (m *monitor) audit(ctx context.Context) (due time.Time, err error) {
	all, err := m.generations(ctx, m.cluster)
	if err != nil {
		return due, err
	}
	if len(all) > 0 {
		// If another process has started a newer archive after a gap, restores look for the latest state there,
		// so this process must move there too.
		if g := last(all).generation(); g.cause == causeGap && g.number > m.archive.generation().number {
			return due, errSuperseded
		}
	}
	through, _ := m.copied() // read before the listing, so that the listing must include this entry
	c, err := m.archive.listSnapshots(ctx)
	if err != nil {
		return due, err
	}
	usable := c.usable()
	base := last(usable)
	if err := m.archive.listLog(ctx, &c, base.Index); err != nil {
		return due, err
	}
	var span Span
	if len(usable) > 0 {
		span = c.Spans[0]
	}
	complete := span.Restorable && span.Through >= through
	switch {
	case m.broken:
	case m.base.Index != 0 && !slices.Contains(usable, m.base):
		m.alarm("the newest snapshot is lost; taking a new one", fmt.Errorf("%s is missing or corrupt", m.archive.Where(m.base)))
		m.broken = true
	case span.Restorable && !complete && base.Index >= m.gaplessFrom:
		m.alarm("the latest state cannot be restored; taking a new snapshot",
			fmt.Errorf("%s: entry %d is missing or corrupt", m.archive.where(logDir), span.Through+1))
		m.broken = true
	}
	m.base, m.needed = base, m.needed || m.broken || !complete
	m.updateCovered(func() { m.restorable = complete && !m.broken })
	m.update(func(r *Report) {
		if !complete && span.Until.Before(r.Covered) {
			r.Covered = span.Until
		}
		r.setSnapshots(c)
		due = r.Full
	})
	if m.takenAt.After(due) && !inFuture(m.takenAt) {
		due = m.takenAt
	}
	return due.Add(m.cfg.FullEvery), nil
}

// alarm logs and counts a loss of archived data, or an archive that cannot be read. Operators alert on the
// prefix of the message.
func (a *Archiver) alarm(what string, err error) {
	a.cfg.Logger.Error("THE BACKUP IS NOT GOOD: "+what, "error", err)
	a.update(func(r *Report) { r.FailedChecks++ })
}

// snapshot takes, stores and verifies a snapshot, and then applies the retention period.
func (m *monitor) snapshot(ctx, active context.Context) error {
	m.needed = true
	t, err := m.spool(ctx, nil, m.admit)
	if err != nil {
		return err
	}
	began := time.Now()
	// Only the upload is retried, to spare the cluster another download.
	err = m.retry(active, "cannot write a snapshot", func() error { return m.archive.create(ctx, t.name(), t.file, t.Bytes) })
	t.close()
	if err != nil {
		return err
	}
	m.noteUpload(t.Full, began)
	m.cfg.Logger.Info("took a snapshot", "revision", t.Revision, "index", t.Index, "bytes", t.Bytes)
	m.update(func(r *Report) { r.Full, r.FullBytes, r.Bytes = t.At, t.Bytes, r.Bytes+uint64(t.Bytes) })
	if err := m.verify(ctx, active, t); err != nil {
		return err
	}
	m.base, m.needed, m.broken, m.takenAt = Full{}, false, false, t.At
	if err := m.findOlderLosses(ctx); err != nil && ctx.Err() == nil {
		m.failed("cannot list the archive", err)
	}
	m.expire(ctx)
	return nil
}

// verify reads a new snapshot back, verifies the log before it and records the result. It fails if the snapshot
// itself is unusable, or if cancellation interrupts the work. Problems with the earlier log are logged and
// counted, but not returned.
func (m *monitor) verify(ctx, active context.Context, t *spooled) error {
	v := m.archive.Verifier()
	v.replay, v.gaplessFrom = m.cfg.Replay && m.cfg.Keys.canRead(), m.gaplessFrom
	save := func() error {
		return m.retry(active, "cannot record the verification result", func() error { return v.Save(ctx) })
	}
	var lost error
	err := m.retry(active, "cannot read the snapshot back", func() error {
		err := m.archive.compareSum(ctx, t.Full, t.sum)
		if errors.Is(err, ErrCorrupt) || errors.Is(err, target.ErrMissing) {
			lost, err = err, nil
		}
		return err
	})
	if err != nil {
		return err
	}
	if lost != nil {
		m.alarm("the new snapshot was not stored intact; taking another", lost)
		v.noteCorrupt(lost)
		return errors.Join(lost, save())
	}
	result := Verification{Check: t.check()}
	if m.base.Index != 0 && m.await(active, t.Index) {
		result, err = v.logBefore(ctx, t.Full, t.stateHash)
	}
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case isLoss(err) && m.broken: // audit has raised the alarm
		m.cfg.Logger.Warn("the latest state can be restored again, but earlier states may be lost", "error", err)
	case isLoss(err):
		m.alarm("states before the newest snapshot may be lost", err)
	case err != nil:
		m.failed("cannot verify the log before the snapshot", err)
		return save()
	}
	v.note(result.Check, err, t.sum)
	if err := save(); err != nil || result.Failed {
		return err
	}
	m.update(func(r *Report) { r.Verified = t.At })
	m.cfg.Logger.Info("verified the snapshot", "revision", t.Revision, "replayed_entries", t.Index-result.Base)
	return nil
}

// findOlderLosses raises an alarm for each new gap in a part of the log that once passed verification. audit
// misses such gaps, because it lists only the log after the newest usable snapshot.
func (m *monitor) findOlderLosses(ctx context.Context) error {
	c, err := m.archive.Contents(ctx)
	for i := 1; i < len(c.Spans); i++ {
		before, f := c.Spans[i-1], c.Spans[i].Fulls[0]
		if c.Verified(f) == "replay" && hadLog(last(before.Fulls), f, c.checks) && !slices.Contains(m.reported, f.Index) {
			m.reported = append(m.reported, f.Index)
			m.alarm("older states can no longer be restored", fmt.Errorf("%s: %w %d", m.archive.where(logDir), errMissingEntry, before.Through+1))
		}
	}
	return err
}
