package backup

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"time"

	"trivet/cmd/trivet/internal/backup/target"
)

// idleMark records that the log still ended at an entry at some time, by the archiver's clock. Without it, a restore to
// a time after the last segment could not tell an idle cluster from a backup that has stopped.
type idleMark struct {
	index uint64
	at    time.Time
}

var idleName = regexp.MustCompile(`^idle/` + numberForm + `-` + timeOfName + `$`)

func (m idleMark) name() string {
	return fmt.Sprintf("%s%016d-%s", idleDir, m.index, m.at.UTC().Format(timeForm))
}

func (a *Archive) idleMarks(ctx context.Context) ([]idleMark, error) {
	return list(ctx, a, idleDir, "", func(o target.Object) (m idleMark, ok bool) {
		if parts := idleName.FindStringSubmatch(o.Name); parts != nil {
			m.index = number(parts[1])
			m.at, ok = parseTime(parts[2])
		}
		return m, ok
	})
}

// idleUntil returns the latest time at which the log is known to have ended at index, or zero.
func (a *Archive) idleUntil(ctx context.Context, fulls []Full, index uint64) (until time.Time, err error) {
	marks, err := a.idleMarks(ctx)
	for _, f := range fulls {
		marks = append(marks, idleMark{f.Index, f.At})
	}
	for _, m := range marks {
		if m.index == index && m.at.After(until) && !inFuture(m.at) {
			until = m.at
		}
	}
	return until, err
}

// markIdle replaces the archive's idle marks by one for the current position. A failure loses no data, so it is not
// retried: the next interval writes another mark.
func (c *copier) markIdle(ctx context.Context, at time.Time) (err error) {
	if c.idle == nil {
		if c.idle, err = c.archive.idleMarks(ctx); err != nil {
			return err
		}
	}
	mark := idleMark{c.position.index, at.Truncate(time.Millisecond)}
	if err := c.archive.write(ctx, mark.name(), nil); err != nil {
		c.idle = nil // the mark may exist
		return err
	}
	// Another archiver may have written a mark that says more.
	older := slices.DeleteFunc(c.idle, func(m idleMark) bool { return !m.at.Before(mark.at) && !inFuture(m.at) })
	c.idle = []idleMark{mark}
	for _, m := range older {
		if err := c.archive.target.Remove(ctx, c.archive.path(m.name())); err != nil {
			return err // an append-only target keeps all marks
		}
	}
	return nil
}
