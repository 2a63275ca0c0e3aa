package backup

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"
)

// maxClockSkew is the largest discrepancy between clocks that is tolerated. For example, a timestamp that lies
// further in the future is considered wrong.
const maxClockSkew = 5 * time.Minute

func inFuture(t time.Time) bool { return time.Until(t) > maxClockSkew }

// cover selects segments that contain the entries from next to upTo, stopping at the first gap. It returns them in
// order with the index of their last entry, or next-1 if there are none. Segments of different archivers overlap.
func cover(logs []Log, next, upTo uint64) (chosen []Log, through uint64) {
	sorted := slices.Clone(logs)
	slices.SortStableFunc(sorted, func(a, b Log) int { return cmp.Compare(a.First, b.First) })
	through = next - 1
	var best Log
	for i := 0; through < upTo; {
		for ; i < len(sorted) && sorted[i].First <= through+1; i++ {
			if sorted[i].Last > best.Last {
				best = sorted[i]
			}
		}
		if best.Last <= through {
			break
		}
		chosen, through = append(chosen, best), best.Last
	}
	return chosen, through
}

// Contents is a listing of an archive. It reflects corruption only once a verification has recorded it.
type Contents struct {
	// Spans are the gapless parts of the archive, oldest first.
	Spans []Span

	fulls  []Full
	checks []Check
	logs   []Log // segments, except those marked as corrupt
	// end is the index of the last entry that the archive is known to have contained.
	end uint64
}

// Span is a part of an archive without gaps in the log.
type Span struct {
	// Restorable is false if every snapshot in the span is corrupt.
	Restorable bool
	// First is the earliest snapshot that is not corrupt, if there is one. Any state from there on can be restored.
	First Full
	// Fulls are all snapshots in the span.
	Fulls []Full
	// Through is the index of the last entry, and Until the last time at which that state is known to have been current.
	Through uint64
	Until   time.Time
}

// Contents lists the whole archive.
func (a *Archive) Contents(ctx context.Context) (Contents, error) {
	c, err := a.listSnapshots(ctx)
	if err == nil {
		err = a.listLog(ctx, &c, 0)
	}
	return c, err
}

// listSnapshots lists snapshots and checks, but not the much longer log.
func (a *Archive) listSnapshots(ctx context.Context) (c Contents, err error) {
	// A check is written after its snapshot, so list the checks first. Otherwise a snapshot stored between the
	// two listings would appear to be lost.
	if c.checks, err = a.Checks(ctx); err != nil {
		return c, err
	}
	c.fulls, err = a.Fulls(ctx)
	c.end = max(last(c.fulls).Index, last(c.checks).Index)
	return c, err
}

// listLog completes c with the segments and spans from an index on.
func (a *Archive) listLog(ctx context.Context, c *Contents, from uint64) error {
	corrupt, err := a.corruptLogs(ctx)
	if err != nil {
		return err
	}
	logs, err := a.Logs(ctx, from)
	if err != nil {
		return err
	}
	c.end = max(c.end, last(logs).Last, last(corrupt).Last)
	c.logs = slices.DeleteFunc(logs, func(l Log) bool { return slices.Contains(corrupt, l) })
	for _, f := range c.fulls {
		if f.Index >= from {
			c.addToSpans(f)
		}
	}
	return nil
}

func (c *Contents) addToSpans(f Full) {
	if len(c.Spans) == 0 || f.Index > last(c.Spans).Through {
		chosen, through := cover(c.logs, f.Index+1, math.MaxUint64)
		c.Spans = append(c.Spans, Span{First: f, Through: through, Until: last(chosen).At})
	}
	s := &c.Spans[len(c.Spans)-1]
	s.Fulls = append(s.Fulls, f)
	if !s.Restorable && !isCorrupt(f, c.checks) {
		s.Restorable, s.First = true, f
	}
	if s.Until.IsZero() || inFuture(s.Until) || f.At.After(s.Until) && !inFuture(f.At) {
		s.Until = f.At
	}
}

// EndsInGap reports whether the archive's latest state cannot be restored.
func (c Contents) EndsInGap() bool {
	s := last(c.Spans)
	return !s.Restorable || s.Through < c.end
}

// usable returns the snapshots that are not known to be corrupt.
func (c Contents) usable() []Full {
	failed := slices.DeleteFunc(slices.Clone(c.checks), func(c Check) bool { return !c.Failed })
	return slices.DeleteFunc(slices.Clone(c.fulls), func(f Full) bool { return isCorrupt(f, failed) })
}

// Verified returns how a snapshot was verified: "replay", "read", "no", or "failed" if a verification of the snapshot or
// of the log before it has failed.
func (c Contents) Verified(f Full) string {
	how := "no"
	for _, check := range c.checks {
		switch {
		case !check.of(f):
		case check.Failed:
			return "failed"
		case check.Base < check.Index:
			how = "replay"
		case how == "no":
			how = "read"
		}
	}
	return how
}

// isCorrupt reports whether a verification found the snapshot itself to be corrupt.
func isCorrupt(f Full, checks []Check) bool {
	return slices.ContainsFunc(checks, func(c Check) bool { return c.of(f) && c.Failed && c.Base == c.Index })
}

// isVerified reports whether the snapshot has passed a verification and is not known to be corrupt.
func isVerified(f Full, checks []Check) bool {
	return !isCorrupt(f, checks) && slices.ContainsFunc(checks, func(c Check) bool { return c.of(f) && !c.Failed })
}

// hadLog reports whether a check shows that the log between two snapshots was once archived, or was already
// recorded as lost. If so, a gap there is a loss.
func hadLog(from, to Full, checks []Check) bool {
	return slices.ContainsFunc(checks, func(c Check) bool { return c.of(to) && c.Base <= from.Index })
}
