package store

import (
	"slices"

	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/levels"
)

// readyTimes maps the revisions at which queues changed to Unix times, which gives the age of a ready job.
// Storing a time in each job instead would use quota, and would miss the jobs that released clients write
// directly as keys.
//
// The slices are parallel and sorted. Views share them, so they are replaced and never modified.
type readyTimes struct{ revisions, unixMS []uint64 }

// An age is too high by at most readyStepMS or one part in readyPrecision, whichever is more. Ten years
// then take about a thousand entries. The constants are part of the state machine.
const (
	readyStepMS    = 1000
	readyPrecision = 32
)

// at returns the Unix time of a revision, or 0 if unknown. Revisions before the first entry get its time.
func (t readyTimes) at(revision uint64) uint64 {
	if len(t.revisions) == 0 {
		return 0
	}
	next, _ := slices.BinarySearch(t.revisions, revision+1)
	return t.unixMS[max(next-1, 0)]
}

// with returns t with a new last entry, and without those that the precision no longer needs. If the
// clock has stepped back, later times become nowMS.
func (t readyTimes) with(revision, nowMS uint64) (next readyTimes) {
	for i := range t.revisions {
		if n := len(next.unixMS); n > 0 && i+1 < len(t.unixMS) {
			if until := min(t.unixMS[i+1], nowMS); until-next.unixMS[n-1] <= (nowMS-until)/readyPrecision {
				continue
			}
		}
		next = readyTimes{append(next.revisions, t.revisions[i]), append(next.unixMS, min(t.unixMS[i], nowMS))}
	}
	return readyTimes{append(next.revisions, revision), append(next.unixMS, nowMS)}
}

// recordReadyTime records the entry's Unix time in readyTimes if needed. revision is the first revision that the entry
// created, if it created any.
func (a *applier) recordReadyTime(revision uint64) {
	if a.unixMS == 0 || a.replaced || btrees.Of(&a.queues.byName).Len() == 0 {
		return
	}
	if times := a.queues.readyTimes.unixMS; len(times) > 0 {
		last := times[len(times)-1]
		if len(a.queues.changed) == 0 || revision > a.revision || max(last, a.unixMS)-min(last, a.unixMS) < readyStepMS {
			return
		}
	}
	a.queues.readyTimes = a.queues.readyTimes.with(revision, a.unixMS)
}

func validReadyTimes(h *trivetpb.SnapshotHeader) bool {
	n := len(h.ReadyRevisions)
	return n == len(h.ReadyUnixMs) && (n == 0 || h.Settings.Level >= levels.Groups && h.ReadyRevisions[n-1] <= h.Revision+1) &&
		slices.IsSorted(h.ReadyRevisions) && slices.IsSorted(h.ReadyUnixMs)
}
