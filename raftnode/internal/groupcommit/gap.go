package groupcommit

import "time"

// entryGap leaves time between two entries, for reads.
//
// Callers that mostly read write sooner or later, each in its own time, so batchDelay finds nobody to wait for. Entries then follow each
// other at once, with two or three writes each, and take most of the processors. After a gap an entry has several times as many writes for
// the same cost.
//
// The writes pay for that. So there are gaps only if there are reads that gain, and only while writes keep coming beside the entries
// that follow them. The latter tells such callers from those that write in a loop: a gap brings all of these into one entry, and
// none is left to come beside it. Figures are in docs/design/performance-decisions.md, "Gaps between entries".
type entryGap struct {
	reads uint64    // Config.Reads, when the last entry completed
	end   time.Time // zero if there is no gap
	ended bool      // the entry under way has followed a gap

	credit int // how many more gaps may be in vain before there is a rest
	rest   int // so many more entries are followed by no gap
	rested int // the length of the last rest; 0 after gaps that lasted
}

const (
	// A gap lasts gapTimes what the last entry took, and gapMost at most.
	gapTimes, gapMost = 2, 2 * time.Millisecond
	// A gap has paid if a proposal came beside the next entry for every gapShare in it.
	gapShare = 8
	// It then earns gapEarns, until there is gapCreditMost. One in vain costs 1.
	gapEarns, gapCreditMost = 2, 8
)

// completed notes that an entry of so many proposals is completed that took so long, while so many are queued. reads is Config.Reads.
func (g *entryGap) completed(reads uint64, proposals, queued int, took time.Duration, now time.Time) {
	since := reads - g.reads
	g.reads = reads
	if g.waits() {
		return // two entries were under way; the writes that the gap holds are held no longer for that
	}
	if g.ended {
		g.ended = false
		g.judge(queued*gapShare >= proposals)
	}
	switch {
	case since < uint64(proposals):
	case g.credit == 0 && (queued == 0 || proposals < 2): // a single client, which gathers its writes itself, looks like that
	case g.rest > 0:
		g.rest--
	default:
		g.end = now.Add(min(gapTimes*took, gapMost))
	}
}

// judge settles the credit for a gap. The rests after gaps that do not last are twice as long each time.
func (g *entryGap) judge(paid bool) {
	switch {
	case paid && g.credit < gapCreditMost:
		g.credit += gapEarns
	case paid:
		g.rested = 0
	case g.credit > 0:
		g.credit--
	default:
		g.rested = longerRest(g.rested)
		g.rest = g.rested
	}
}

// waits reports whether there is a gap that hold has not found to be over.
func (g *entryGap) waits() bool { return !g.end.IsZero() }

// enough reports whether there is no gap: no number of writes ends one.
func (g *entryGap) enough() bool { return !g.waits() }

// drop ends the gap, and learns nothing from it.
func (g *entryGap) drop() { g.end = time.Time{} }

// hold returns how much is left of the gap; 0 once it is over.
func (g *entryGap) hold(now time.Time) time.Duration {
	if now.Before(g.end) {
		return g.end.Sub(now)
	}
	g.ended, g.end = g.waits(), time.Time{}
	return 0
}
