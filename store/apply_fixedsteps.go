package store

import (
	"cmp"

	"trivet/internal/trivetpb"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

// Below levels.Meter, each kind of work had a limit of its own. Members must still apply such entries as
// those releases do, so nothing here may change.
const (
	// maxExpired and maxExpiredKeys limit one Expire command below levels.Meter. A lease is always deleted
	// completely.
	maxExpired     = 256
	maxExpiredKeys = 4096
	// maxDeletedArrayEntries limits the entries for array elements that a command's range deletes remove
	// below levels.Meter.
	maxDeletedArrayEntries = 1024 * maxIndexedElements * maxIndexesPerKey

	// countStepKeys is the number of existing keys that one command counts for a new quota.
	countStepKeys = 4096
)

// expireFixed continues the first quota count and the first index build, and then processes the deadlines that
// have passed, earliest first.
func (a *applier) expireFixed(buildKeys uint32) {
	if q := a.limits.counting(); q != nil {
		a.countFixed(q)
	}
	if x := a.indexes.building(); x != nil {
		a.buildStep(x, afterKeys(int(min(cmp.Or(buildKeys, buildStepKeys), buildStepKeys))))
	}
	deleted := 0
	for ended := range maxExpired {
		next := a.earliest()
		if !next.IsDue(a.ClockMS) {
			return
		}
		if l, _ := a.leases.get(next.ID); next.Kind == ledger.DueLease && ended > 0 && deleted+l.run.keys.Len() > maxExpiredKeys {
			return
		}
		if deleted += a.end(next); next.Kind == ledger.DuePool && deleted > maxExpiredKeys {
			return
		}
	}
}

func (a *applier) countFixed(q *PrefixQuota) {
	start := a.budget.work
	a.countUntil(q, start+countStepKeys) // a key costs one unit
}

// limitArrayEntries adds the index entries for array elements of a key that a range delete removes to the
// command's total, and fails beyond maxDeletedArrayEntries. It does nothing from levels.Meter on.
func (a *applier) limitArrayEntries(c *keyindex.Chain) *trivetpb.Problem {
	if a.Settings.Level >= levels.Meter {
		return nil
	}
	old := a.oldSource(c.Newest())
	for x := range a.indexes.covering(c.Key()) {
		if x.each >= 0 {
			a.rangedEntries += x.countEntries(old.held(x, c).values)
		}
	}
	if a.rangedEntries <= maxDeletedArrayEntries {
		return nil
	}
	p := trivetpb.Problemf(trivetpb.Code_TOO_LARGE, "the keys have more than %d index entries for array elements: delete smaller ranges", maxDeletedArrayEntries)
	p.Limit = maxDeletedArrayEntries
	return p
}
