package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"trivet/store"
)

// Moment is a restore point: the last state that exceeds none of its limits. The zero Moment is the latest state.
type Moment struct {
	// Revision is the last revision to include; 0 for no limit. It may fall inside a log entry. Creating or
	// dropping an index does not advance the revision, so the restore also stops before the first index drop at
	// this revision.
	Revision uint64
	// Index is the last log entry to include; 0 for no limit.
	Index uint64
	// Time is the latest append time to include, by the leader's clock; zero for no limit.
	Time time.Time
}

func (m Moment) String() string {
	switch {
	case m.Revision != 0:
		return fmt.Sprintf("revision %d", m.Revision)
	case m.Index != 0:
		return fmt.Sprintf("log entry %d", m.Index)
	case !m.Time.IsZero():
		return m.Time.UTC().Format(time.RFC3339Nano)
	}
	return "the latest state"
}

// has reports whether the snapshot is at or before the restore point.
func (m Moment) has(f Full) bool {
	return (m.Revision == 0 || f.Revision <= m.Revision) &&
		(m.Index == 0 || f.Index <= m.Index) &&
		(m.Time.IsZero() || !f.At.After(m.Time))
}

// Restored describes the result of a restore.
type Restored struct {
	// Base is the snapshot that the restore started from, and Entries the number of log entries applied to that
	// snapshot.
	Base    Full
	Entries uint64
	// Index, Revision and Keys describe the restored state.
	Index, Revision, Keys uint64
	// Ancestor is the ID of the cluster that the state was last recovered or restored from; empty if none is recorded.
	Ancestor string
	// DataBytes is what the state counts toward the quota, and FileBytes the size of its snapshot, if one was written.
	DataBytes, FileBytes uint64
	// ReservedBytes is the state's store.Stats.ReservedBytes, or sizing.UnknownReserve.
	ReservedBytes uint64
	// HeapBytes estimates the memory that loading the state takes; see store.SnapshotInfo.
	HeapBytes uint64
	// CreatedAt is the first log entry that created an index at the requested revision, and DroppedAt the first
	// that dropped one; 0 if there is none. The restored state includes the creation, but not the drop.
	CreatedAt, DroppedAt uint64
	// At is the append time of the last applied entry that has one, or else the time of the base snapshot.
	At time.Time
	// Skipped has an error for each unreadable or inconsistent object that the restore passed over. It is set
	// even if the restore fails.
	Skipped []error
}

// Restore writes the state at m to w, as the same bytes that GET /v1/snapshot would have returned then.
// Unreadable objects are replaced by earlier snapshots and overlapping segments. If m falls in a gap or after
// the end of the archive, or m.Time is ambiguous, Restore fails without writing.
//
// It needs as much memory as a member. progress, if not nil, is called with the number of entries applied.
func (a *Archive) Restore(ctx context.Context, m Moment, w io.Writer, progress func(entries uint64)) (Restored, error) {
	var size byteCounter
	r, err := a.View(ctx, m, func(v *store.View) error { return v.WriteSnapshot(io.MultiWriter(w, &size)) }, progress)
	r.FileBytes = uint64(size)
	return r, err
}

// View is like Restore, but calls use with the state instead of writing it. use must not retain the state.
func (a *Archive) View(ctx context.Context, m Moment, use func(*store.View) error, progress func(entries uint64)) (Restored, error) {
	listed, err := a.listSnapshots(ctx)
	if err != nil {
		return Restored{}, err
	}
	// A snapshot at the requested revision may have been taken after an index was dropped at that revision, so
	// first try to replay the log from an earlier snapshot.
	if same := slices.DeleteFunc(slices.Clone(listed.fulls), func(f Full) bool { return f.Revision != m.Revision }); len(same) > 0 {
		c := &cutter{to: m}
		err := a.rebuild(ctx, c, listed, max(1, slices.Index(listed.fulls, same[0])), progress)
		if err == nil && (c.result.DroppedAt != 0 || c.state.Index() >= last(same).Index) {
			return a.finish(ctx, c, use)
		}
		c.close()
	}
	c := &cutter{to: m}
	if err := a.rebuild(ctx, c, listed, len(listed.fulls), progress); err != nil {
		c.close()
		return c.result, err
	}
	return a.finish(ctx, c, use)
}

// rebuild brings c to its restore point. It starts from the newest suitable snapshot in listed.fulls[:n].
func (a *Archive) rebuild(ctx context.Context, c *cutter, listed Contents, n int, progress func(uint64)) (err error) {
	m, result := c.to, &c.result
	for i, base := range slices.Backward(listed.fulls[:n]) {
		if precedes, err := a.precedes(ctx, base, m); err != nil {
			return err
		} else if !precedes {
			continue
		}
		if err := a.checkTime(ctx, m, listed.fulls, i); err != nil {
			return err
		}
		switch c.replayer, err = a.load(ctx, base); {
		case err == nil:
			result.Base, result.At = base, base.At
			return a.replayTo(ctx, c, listed, progress)
		case ctx.Err() != nil, errors.Is(err, errNoIdentity):
			return err
		}
		result.Skipped = append(result.Skipped, err)
	}
	if len(result.Skipped) > 0 {
		return fmt.Errorf("cannot restore %s: no readable snapshot (%d tried): %w", m, len(result.Skipped), result.Skipped[0])
	}
	if len(listed.fulls) == 0 {
		return fmt.Errorf("%s has no snapshot", a.where(""))
	}
	return fmt.Errorf("the backup does not go back to %s: it begins at %s, with revision %d",
		m, listed.fulls[0].At.Format(time.RFC3339), listed.fulls[0].Revision)
}

// precedes reports whether a restore to m can start from the snapshot.
func (a *Archive) precedes(ctx context.Context, f Full, m Moment) (bool, error) {
	if !m.has(f) {
		return false, nil
	}
	late, err := a.hasLater(ctx, f, m.Time)
	return !late, err
}

// replayTo applies the log after the base up to the restore point.
func (a *Archive) replayTo(ctx context.Context, c *cutter, listed Contents, progress func(uint64)) error {
	m, result := c.to, &c.result
	r, err := a.readLog(ctx, result.Base.Index, cmp.Or(m.Index, math.MaxUint64))
	if err != nil {
		return err
	}
	end := max(listed.end, last(r.logs).Last)
	reached := false
	for e := range r.all(ctx) {
		if reached, err = c.apply(e); err != nil || reached {
			break
		}
		result.Entries++
		if !e.At.IsZero() {
			result.At = e.At
		}
		if progress != nil {
			progress(result.Entries)
		}
	}
	result.Skipped = append(result.Skipped, r.skipped...)
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return err
	}
	if reached || m.Index == r.through || m.Revision != 0 && m.Revision == c.state.Revision() {
		return nil
	}
	until := result.At
	if !m.Time.IsZero() {
		idle, err := a.idleUntil(ctx, listed.fulls, r.through)
		if err != nil || !idle.Before(m.Time) {
			return err
		}
		if idle.After(until) {
			until = idle
		}
	}
	if r.through < end || a.superseded {
		reason := cmp.Or(last(result.Skipped), r.stopReason())
		if len(r.skipped) > 0 && !isLoss(reason) {
			return reason // the read failed for another reason than data loss, so this is not a gap
		}
		return fmt.Errorf("the backup has a gap before %s (%w); to restore the last state before the gap, revision %d of %s, use --archive %s --index %d",
			m, reason, c.state.Revision(), result.At.UTC().Format(time.RFC3339), a.Name, r.through)
	}
	if m != (Moment{}) {
		return fmt.Errorf("the backup ends at revision %d, before %s, and is complete only until %s: retry after its next upload, specify an earlier point, or omit the point for the latest state",
			c.state.Revision(), m, until.UTC().Format(time.RFC3339))
	}
	return nil
}
