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

	"trivet/internal/logstream"
	"trivet/store"
	"trivet/trivetpb"
)

// Moment is a restore point: the last state that exceeds none of its limits. The zero Moment is the latest state.
type Moment struct {
	// Revision is the last revision to include; 0 for no limit. It may fall inside a log entry.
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
	// Base is the snapshot that it started from, and Entries the number of log entries applied to that.
	Base    Full
	Entries uint64
	// Index, Revision and Keys describe the restored state.
	Index, Revision, Keys uint64
	// At is when the last entry was written or the snapshot was taken.
	At time.Time
	// Reached is true if the archive extends to the requested point. Otherwise it ends earlier, and later writes may exist.
	Reached bool
	// Skipped has an error for each object that could not be read. It is set even if the restore fails.
	Skipped []error
}

// Restore writes the state at m to w, as the same bytes that GET /v1/snapshot would have returned then. Unreadable
// objects are replaced by earlier snapshots and overlapping segments. If a gap precedes m, it fails without writing.
//
// It needs as much memory as a member. progress, if not nil, is called with the number of entries applied.
func (a *Archive) Restore(ctx context.Context, m Moment, w io.Writer, progress func(entries uint64)) (result Restored, err error) {
	c, err := a.listSnapshots(ctx)
	if err != nil {
		return result, err
	}
	for _, base := range slices.Backward(c.fulls) {
		if !m.has(base) {
			continue
		}
		if late, err := a.hasLater(ctx, base, m.Time); err != nil {
			return result, err
		} else if late {
			continue
		}
		state, err := a.load(ctx, base)
		switch {
		case err == nil:
			result.Base, result.At = base, base.At
			err = a.replayTo(ctx, state, m, c, w, &result, progress)
			return result, err
		case ctx.Err() != nil, errors.Is(err, errNoIdentity):
			return result, err
		}
		result.Skipped = append(result.Skipped, err)
	}
	if len(result.Skipped) > 0 {
		return result, fmt.Errorf("cannot restore %s: no readable snapshot (%d tried): %w", m, len(result.Skipped), result.Skipped[0])
	}
	if len(c.fulls) == 0 {
		return result, fmt.Errorf("%s has no snapshot", a.where(""))
	}
	return result, fmt.Errorf("the backup does not go back to %s: it begins at %s, with revision %d",
		m, c.fulls[0].At.Format(time.RFC3339), c.fulls[0].Revision)
}

// hasLater reports whether a snapshot may include an entry written after the given time. Its own timestamp comes from the
// archiver's clock, which can lag the leader's, so this consults the segment that holds its last entry, if any.
func (a *Archive) hasLater(ctx context.Context, f Full, at time.Time) (late bool, err error) {
	if at.IsZero() {
		return false, nil
	}
	logs, err := a.Logs(ctx, f.Index-1)
	if err != nil {
		return false, err
	}
	for _, l := range logs {
		if l.First > f.Index {
			continue
		}
		if !l.At.After(at) {
			return false, nil
		}
		entries, err := a.entries(ctx, l)
		if err == nil {
			return slices.ContainsFunc(entries[:f.Index+1-l.First], func(e logstream.Entry) bool { return e.At.After(at) }), nil
		} else if errors.Is(err, errNoIdentity) {
			return false, err
		}
		late = true // unless another copy says otherwise
	}
	return late, ctx.Err()
}

// replayTo applies the log after the base up to m, and writes the state.
func (a *Archive) replayTo(ctx context.Context, p *replayer, m Moment, listed Contents, w io.Writer, result *Restored, progress func(uint64)) error {
	r, err := a.readLog(ctx, result.Base.Index, cmp.Or(m.Index, math.MaxUint64))
	if err != nil {
		return err
	}
	end := max(listed.end, last(r.logs).Last)
	c := &cutter{replayer: p, to: m}
	defer c.close()
	for e := range r.all(ctx) {
		if result.Reached, err = c.apply(e); err != nil || result.Reached {
			break
		}
		result.Entries++
		if e.At.After(result.At) || inFuture(result.At) && !e.At.IsZero() {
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
	// A later snapshot of the same state shows that nothing was written in between.
	idle := !m.Time.IsZero() && slices.ContainsFunc(listed.fulls, func(f Full) bool {
		return f.Index == r.through && !f.At.Before(m.Time) && !inFuture(f.At)
	})
	result.Reached = result.Reached || idle || m.Index == r.through || m.Revision != 0 && m.Revision == p.state.Revision()
	if !result.Reached && (r.through < end || a.superseded) {
		reason := cmp.Or(last(result.Skipped), r.stopReason())
		if len(r.skipped) > 0 && !isLoss(reason) {
			return reason // the entries may well be intact
		}
		return fmt.Errorf("the backup has a gap before %s (%w); to restore the last state before the gap, revision %d of %s, use --archive %s --index %d",
			m, reason, p.state.Revision(), result.At.UTC().Format(time.RFC3339), a.Name, r.through)
	}
	return c.write(w, result)
}

// cutter applies entries up to a restore point, which may fall inside an entry.
type cutter struct {
	*replayer
	to Moment
	// view and stats hold the state at the restore point if the last applied entry went past it.
	view  *store.View
	stats store.Stats
}

func (c *cutter) close() {
	if c.view != nil {
		c.view.Close()
	}
}

// apply applies as much of an entry as precedes the restore point, and reports whether that point was reached.
func (c *cutter) apply(e logstream.Entry) (done bool, err error) {
	switch {
	case !c.to.Time.IsZero() && e.At.After(c.to.Time):
		return true, nil
	case c.to.Revision == 0 || e.Kind != logstream.Command:
		return false, c.replayer.apply(e)
	}
	entry, err := c.decoder.Entry(e.Data)
	defer c.decoder.Reset()
	if err != nil {
		return false, applyError(e, err)
	}
	if c.state.Revision()+maxRevisions(entry) <= c.to.Revision {
		_, err := c.state.Apply(e.Index, entry)
		return false, err
	}
	// The entry may pass the revision, so keep the state before it.
	stats := c.state.Stats()
	before, err := c.state.View(0)
	if err != nil {
		return false, err
	}
	results, err := c.state.Apply(e.Index, entry)
	if err != nil {
		before.Close()
		return false, applyError(e, err)
	}
	if c.state.Revision() <= c.to.Revision {
		before.Close()
		return false, nil
	}
	c.view, c.stats = before, stats
	within := slices.IndexFunc(results, func(r *trivetpb.Result) bool { return r.Revision > c.to.Revision })
	if within <= 0 {
		return true, nil
	}
	c.decoder.Reset()
	return true, c.cut(e, within)
}

// maxRevisions returns an upper bound on how far an entry advances the revision.
func maxRevisions(entry *trivetpb.Entry) uint64 {
	for _, command := range entry.Commands {
		if command.GetOp() == nil {
			return 1 << 62 // lease expiry, a restore or a revision jump
		}
	}
	return uint64(len(entry.Commands))
}

// cut applies only the first commands of an entry to the state before it.
func (c *cutter) cut(e logstream.Entry, commands int) error {
	before, again := c.view, store.New()
	r, w := io.Pipe()
	go func() { w.CloseWithError(before.WriteSnapshot(w)) }()
	err := again.Restore(r)
	r.CloseWithError(err)
	if err != nil {
		return err
	}
	entry, err := c.decoder.Entry(e.Data)
	if err != nil {
		return err
	}
	first := &trivetpb.Entry{ClockMs: entry.ClockMs, Commands: entry.Commands[:commands]}
	if _, err := again.Apply(e.Index, first); err != nil {
		return err
	}
	c.state = again
	c.view = nil
	before.Close()
	return nil
}

// write writes the state at the restore point.
func (c *cutter) write(w io.Writer, result *Restored) error {
	if c.view == nil {
		view, err := c.state.View(0)
		if err != nil {
			return err
		}
		c.view, c.stats = view, c.state.Stats()
	}
	result.Index, result.Revision, result.Keys = c.stats.Index, c.stats.Revision, c.stats.Keys
	return c.view.WriteSnapshot(w)
}
