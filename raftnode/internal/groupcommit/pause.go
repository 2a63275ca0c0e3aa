package groupcommit

import "time"

// readPause leaves time between two entries while callers mostly read.
//
// Such callers write sooner or later, each in its own time, so batchDelay finds nobody to wait for. Entries then follow each other at once,
// with two or three writes each, and take most of the processors from the reads. After a pause an entry has several times as many
// writes for the same cost. The writes pay for it, so there is one only if at least as many requests read as write, and only while it gathers writes.
//
// What tells that is the second half of a pause. A lone writer, and callers that write in a loop, are all there before it begins, and would
// wait for nothing. Figures are in docs/design/performance-decisions.md, "Entries pause beside reads".
type readPause struct {
	reads uint64 // Config.Reads, when the last entry completed

	// Of the pause, while waits is set:
	waits       bool
	middle, end time.Time
	early, late int // proposals that were queued before the middle, and after it

	credit int // grows with each pause that gathered writes, up to pauseCreditMost, and falls with any other
	rest   int // so many more entries have no pause
	rested int // how many had none the last time; 0 after pauses that lasted
}

const (
	// A pause lasts pauseLength times what the last entry took, and pauseLongest at most.
	pauseLength, pauseLongest = 2, 2 * time.Millisecond
	// A pause has gathered writes if at least one was late, and one for every pauseEarly that were early.
	pauseEarly = 6
	// pauseCreditMost is how many pauses in a row may gather nothing, after as many that did.
	pauseCreditMost = 8
)

// completed notes that an entry of so many proposals is completed that took so long, while so many wait. reads is Config.Reads. small says
// that the entry cost more by itself than by its commands, and that the next one has room. It reports whether the next entry waits.
func (p *readPause) completed(reads uint64, proposals, queued int, small bool, took time.Duration, now time.Time) bool {
	since := reads - p.reads
	p.reads = reads
	switch {
	case !small:
		p.drop()
	case p.waits: // two entries were under way
	case since < uint64(proposals) || proposals+queued < 2:
	case p.rest > 0:
		p.rest--
	default:
		length := min(pauseLength*took, pauseLongest)
		p.waits, p.early, p.late = true, queued, 0
		p.middle, p.end = now.Add(length/2), now.Add(length)
	}
	return p.waits
}

// returned notes that a proposal was queued.
func (p *readPause) returned() {
	if !p.waits {
		return
	}
	if now := time.Now(); now.Before(p.middle) {
		p.early++
	} else if now.Before(p.end) {
		p.late++
	}
}

// enough reports whether there is no pause: none ends early.
func (p *readPause) enough() bool { return !p.waits }

// drop ends the pause, and learns nothing from it.
func (p *readPause) drop() { p.waits = false }

// hold returns how much is left of the pause. It learns from it once that is over, and returns 0 then.
func (p *readPause) hold(now time.Time) time.Duration {
	if !p.waits {
		return 0
	}
	if left := p.end.Sub(now); left > 0 {
		return left
	}
	p.waits = false
	switch gathered := p.late > 0 && p.late*pauseEarly >= p.early; {
	case gathered && p.credit < pauseCreditMost:
		p.credit++
	case gathered:
		p.rested = 0
	case p.credit > 0:
		p.credit--
	default:
		p.rested = longerRest(p.rested)
		p.rest = p.rested
	}
	return 0
}
