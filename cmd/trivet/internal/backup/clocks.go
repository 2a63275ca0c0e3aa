package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"trivet/internal/logstream"
)

// Entries are timestamped by their leader's clock, and snapshots by the archiver's. Either clock can be wrong
// for a while. If the timestamps in the log step back, it is unknown whether the clock was ahead before the
// step or behind after it. A restore to a time that the step affects therefore fails, and lets the user choose
// a state.

// AmbiguousError is returned by Restore if the requested time matches several states.
type AmbiguousError struct {
	moment  Moment
	choices []string
}

func (e *AmbiguousError) Error() string {
	return fmt.Sprintf("%s is ambiguous because a leader's clock was wrong, so nothing was restored; choose one: %s", e.moment, strings.Join(e.choices, ", "))
}

// maxChoices limits the states that an AmbiguousError describes, because each takes a replay.
const maxChoices = 4

// checkTime returns an *AmbiguousError if m.Time matches states with different revisions. fulls[base] is the
// newest snapshot that precedes m.
func (a *Archive) checkTime(ctx context.Context, m Moment, fulls []Full, base int) error {
	if m.Time.IsZero() {
		return nil
	}
	times, err := a.timeline(ctx, m.Time, fulls, base)
	matches := matchTime(times, m.Time)
	if err != nil || len(matches) < 2 {
		return err
	}
	if len(matches) > maxChoices {
		matches = slices.Delete(matches, maxChoices/2, len(matches)-maxChoices/2)
	}
	ambiguous, revisions := &AmbiguousError{moment: m}, map[uint64]bool{}
	for _, i := range matches {
		r, err := a.Restore(ctx, Moment{Index: times[i].index}, io.Discard, nil)
		state := fmt.Sprintf("revision %d with %d keys", r.Revision, r.Keys)
		if err != nil {
			state = "not restorable"
		}
		state += ", from " + times[i].at.UTC().Format(time.RFC3339)
		if i+1 < len(times) {
			state += " until " + times[i+1].at.UTC().Format(time.RFC3339)
		}
		revisions[r.Revision] = true
		ambiguous.choices = append(ambiguous.choices, fmt.Sprintf("--archive %s --index %d (%s)", a.Name, times[i].index, state))
	}
	if len(revisions) == 1 || ctx.Err() != nil {
		return ctx.Err()
	}
	return ambiguous
}

// timeline returns a sample of the log's timestamps, starting at a snapshot. It includes the entries on both
// sides of each point where the timestamps step back or cross the time at. It reads the segments between that
// time and the next snapshot, and other segments only if their names indicate such a point.
func (a *Archive) timeline(ctx context.Context, at time.Time, fulls []Full, base int) ([]anchor, error) {
	horizon := uint64(math.MaxUint64)
	if i := slices.IndexFunc(fulls[base:], func(f Full) bool { return f.At.After(at) && !inFuture(f.At) }); i >= 0 {
		horizon = fulls[base+i].Index
	}
	// If the base snapshot has an older timestamp than an earlier snapshot, it may contain entries written
	// after at, so start from the earlier snapshot.
	start := fulls[base]
	if i := slices.IndexFunc(fulls[:base], func(f Full) bool { return f.At.After(start.At) && !inFuture(f.At) }); i >= 0 {
		start = fulls[i]
	}
	logs, err := a.Logs(ctx, start.Index)
	if err != nil {
		return nil, err
	}
	times := []anchor{{start.Index, fulls[base].At}}
	for i, l := range logs {
		through := last(times).index
		// A segment's name has only its latest timestamp, so the next segment's name is needed to tell whether
		// the timestamps may step back or cross the requested time within this segment.
		next := logs[min(i+1, len(logs)-1)].At
		turns := next.Before(l.At) || !last(times).at.After(at) && (l.At.After(at) || next.After(at))
		if l.Last > through && (turns || l.At.After(at) && through <= horizon) {
			entries, _ := a.entries(ctx, l) // the replay reports the segments that it needs and cannot read
			times = appendTurns(times, entries, at)
		}
		if l.Last > last(times).index {
			times = append(times, anchor{l.Last, l.At})
		}
	}
	return times, ctx.Err()
}

// appendTurns appends to a timeline the first and last of entries, and each pair of adjacent entries between
// which the timestamps step back or cross the time at.
func appendTurns(times []anchor, entries []logstream.Entry, at time.Time) []anchor {
	turns := func(i int) bool {
		return i == 0 || i == len(entries) || entries[i].At.Before(entries[i-1].At) || entries[i].At.After(at) != entries[i-1].At.After(at)
	}
	for i, e := range entries {
		if e.Index > last(times).index && !e.At.IsZero() && (turns(i) || turns(i+1)) {
			times = append(times, anchor{e.Index, e.At})
		}
	}
	return times
}

const (
	// leaderSkew is how much the clocks of healthy leaders may differ. If the timestamps between the first and
	// last matching states all lie within leaderSkew of the requested time, the earliest state is restored,
	// because no clock dates any of its writes after that time.
	leaderSkew = 10 * time.Second
	// suspectPeriod applies to a jump forward in the log's timestamps. If they step back within this period
	// after the jump, the clock may have been wrong, and every time that the jump skipped is ambiguous.
	suspectPeriod = 24 * time.Hour
)

// matchTime returns the positions in a timeline whose state may have been current at the given time, in order.
func matchTime(times []anchor, at time.Time) (matches []int) {
	for i, t := range times {
		passes := !t.at.After(at) && (i+1 == len(times) || times[i+1].at.After(at))
		// After the first match, ignore an entry dated well before the starting snapshot: both the archiver's
		// clock and the earlier entries contradict its timestamp.
		if passes && (len(matches) == 0 || times[0].at.Sub(t.at) < maxClockSkew) {
			matches = append(matches, i)
		}
	}
	distant := func(t anchor) bool { return t.at.Sub(at).Abs() > leaderSkew }
	if len(matches) > 1 && !slices.ContainsFunc(times[matches[0]+1:last(matches)+1], distant) {
		return matches[:1]
	}
	if len(matches) != 1 || matches[0]+1 == len(times) {
		return matches
	}
	// If the leader's clock was wrong at the requested time, the timestamps jump over that time, and step back
	// by at most the length of the jump, either earlier or later in the log. Look for such a step.
	match := matches[0]
	before, after := times[match].at, times[match+1].at
	times = append(slices.Clip(times), anchor{at: time.Now()}) // a clock that is still ahead has yet to step back
	for i := range len(times) - 1 {
		switch step := times[i].at.Sub(times[i+1].at); {
		case step < maxClockSkew || step > after.Sub(before):
		case times[i].at.Sub(after) > suspectPeriod && after.Sub(at) > step+maxClockSkew:
		case i < match && !times[i].at.After(at):
			return []int{i, match}
		case i > match && !times[i+1].at.Before(at):
			return []int{match, i}
		}
	}
	return matches
}

// hasLater reports whether a snapshot may include an entry written after the given time. The snapshot's
// timestamp comes from the archiver's clock, which can lag the leader's, so this consults the segment that
// holds its last entry, or else its anchor.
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
		late = true // assume that an unreadable segment has a later entry, unless an overlapping segment is readable
	}
	anchors, err := a.anchors(ctx)
	return late || slices.ContainsFunc(anchors, func(n anchor) bool { return n.index == f.Index && n.at.Sub(at) > maxClockSkew }), err
}
