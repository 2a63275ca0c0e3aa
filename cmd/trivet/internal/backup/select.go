package backup

import (
	"context"
	"slices"
	"strings"
)

// Series is a list of one cluster's archives, oldest first, that are separated only by gaps. Nothing suggests a
// rollback between them, so a point in time identifies one archive. Only the user can choose between two
// series.
type Series []*Archive

// Select groups the result of Archives into series. If name is the name or a unique prefix of an archive, it returns only
// the series that starts there. Otherwise it considers all archives with that prefix.
func Select(ctx context.Context, all []*Archive, name string) ([]Series, error) {
	matching := slices.DeleteFunc(slices.Clone(all), func(a *Archive) bool { return !strings.HasPrefix(a.Name, name) })
	if len(matching) == 1 {
		name = matching[0].Name
	}
	exact := slices.IndexFunc(all, func(a *Archive) bool { return a.Name == name })
	if exact >= 0 {
		all = all[exact:]
	} else {
		all = matching
	}
	var found []Series
	for i, a := range all {
		if i > 0 {
			if follows, err := a.follows(ctx, all[i-1]); err != nil {
				return nil, err
			} else if follows {
				found[len(found)-1] = append(last(found), a)
				continue
			} else if exact >= 0 {
				break
			}
		}
		found = append(found, Series{a})
	}
	return found, nil
}

// follows reports whether a was started because of a gap after previous, and shows no sign of a rollback.
func (a *Archive) follows(ctx context.Context, previous *Archive) (bool, error) {
	g, p := a.generation(), previous.generation()
	if g.cluster != p.cluster || g.cause != causeGap || g.number == p.number || a.history != previous.history {
		return false, nil
	}
	before, err := previous.Fulls(ctx)
	if err != nil {
		return false, err
	}
	after, err := a.Fulls(ctx)
	if err != nil || len(after) == 0 {
		return true, err
	}
	first := after[0]
	if g.number > p.number+1 { // the archives in between were pruned, and one may have recorded a rollback
		if end, err := previous.lastIndex(ctx); err != nil || end > first.Index {
			return false, err
		}
	}
	revisionFell := slices.ContainsFunc(before, func(f Full) bool {
		return f.Revision > first.Revision && (f.Index <= first.Index || f.At.Before(first.At))
	})
	return !revisionFell, nil
}

// For returns the archive to restore m from. If m falls in a gap, restoring from the result fails.
func (s Series) For(ctx context.Context, m Moment) (*Archive, error) {
	if len(s) == 1 {
		return s[0], nil
	}
	// Archives overlap briefly when one writer starts a new one before another has left the old one. So the choice is
	// the archive that reaches furthest among those that start early enough.
	chosen, chosenEnd, seriesEnd := *s[0], uint64(0), uint64(0)
	for _, a := range s {
		early, err := a.goesBackTo(ctx, m)
		if err != nil {
			return nil, err
		}
		end, err := a.lastIndex(ctx)
		if err != nil {
			return nil, err
		}
		if early && end >= chosenEnd {
			chosen, chosenEnd = *a, end
		}
		seriesEnd = max(seriesEnd, end)
	}
	chosen.superseded = chosenEnd < seriesEnd
	return &chosen, nil
}

// goesBackTo reports whether the archive has a snapshot that precedes m.
func (a *Archive) goesBackTo(ctx context.Context, m Moment) (bool, error) {
	fulls, err := a.Fulls(ctx)
	for _, f := range fulls {
		if precedes, err := a.precedes(ctx, f, m); precedes || err != nil {
			return precedes, err
		}
	}
	return false, err
}

// Rivals returns, for each later history of the cluster that goes back to m, the archive to restore m from. It
// returns none unless s starts with the cluster's first archive, the only one whose name is ambiguous because
// it also names the cluster as a whole.
func (s Series) Rivals(ctx context.Context, all []*Archive, m Moment) (rivals []*Archive, err error) {
	later := slices.DeleteFunc(slices.Clone(all), func(a *Archive) bool {
		return a.generation().cluster != s[0].Name || slices.Contains(s, a)
	})
	histories, err := Select(ctx, later, "")
	for _, history := range histories {
		a, err := history.For(ctx, m)
		if err != nil {
			return nil, err
		}
		if early, err := a.goesBackTo(ctx, m); err != nil {
			return nil, err
		} else if early {
			rivals = append(rivals, a)
		}
	}
	return rivals, err
}

// Newer returns the newest archive in all that is a later generation of the same cluster as s, or nil.
func (s Series) Newer(all []*Archive) *Archive {
	own := last(s).generation()
	for _, a := range slices.Backward(all) {
		if g := a.generation(); g.cluster == own.cluster && g.number > own.number {
			return a
		}
	}
	return nil
}
