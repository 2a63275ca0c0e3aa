package groupcommit

import "time"

// callerLoop recognizes a fixed number of callers that each write again as soon as they are answered, and keeps them in one batch.
//
// batchDelay waits for the callers of the last batch, and takes those that are late for gone. But callers that share a process are late
// together, as when it collects its garbage. They then part into several batches, each of which looks like a stream of strangers to the
// wait after the one before, and stay parted for seconds. Their number does not change by that. So callerLoop goes by how many are present
// (answered, queued or under way) as a batch completes: in a loop that reaches the same number again and again, and never exceeds it.
//
// While it has credit, the next batch waits until that many are queued: for delayMost at most, and until nobody has come for delayPause.
// Both count from when the first is queued, because an empty queue holds nobody. Credit is earned by a round that has all callers and
// that held them for no longer, on average, than loopMeanWait batches take. Any other round costs credit, and when that is used up, batchDelay decides again.
type callerLoop struct {
	size   int  // how many callers there are, as far as is known
	credit int  // rounds that had them all, less the costs; loopCreditMost at most
	on     bool // they are waited for
	unseen int  // batches since all were present, while it is not on
	rest   int  // for so many more batches it is not looked for
	rested int  // how long the last rest was; 0 once a loop has lasted

	// Of the wait for the next batch:
	waits       bool
	queued      int
	began       time.Time     // when the last batch completed
	first, last time.Time     // when the first and the last were queued; began for those that were there
	held        time.Duration // the sum of what the queued ones were held for, until last
	took        time.Duration // by the last batch
	slow        bool          // the batch that left last held its callers for too long
}

const (
	// loopCallers is so many that they hardly come back by chance.
	loopCallers = 8
	// loopSeen is how often all must have been present before they are waited for, and loopUnseen after how many batches
	// without that their number is forgotten.
	loopSeen, loopUnseen = 3, 32
	// A round that lacks callers or has strangers costs loopCost, a slow one 1.
	loopCreditMost, loopCost = 8, 3
	// loopMeanWait is for how many batches' time the callers of a round may be held on average.
	loopMeanWait = 2
	// loopLate is how long the first of them may take to come back.
	loopLate = 50 * time.Millisecond
)

// completed notes that a batch is completed that took so long, while so many callers are present, of which so many are queued. It
// reports whether the next batch waits for them.
func (l *callerLoop) completed(present, queued int, took time.Duration, now time.Time) bool {
	switch {
	case l.on:
		l.judge(present)
	case l.rest > 0:
		l.rest--
	default:
		l.look(present)
	}
	l.waits, l.queued, l.held, l.took, l.slow = l.on, queued, 0, took, false
	l.began, l.first, l.last = now, now, now
	return l.on
}

// look looks for a loop.
func (l *callerLoop) look(present int) {
	switch l.unseen++; {
	case present > l.size || l.unseen > loopUnseen:
		l.size, l.credit, l.unseen = present, 1, 0
	case present == l.size:
		l.credit, l.unseen = min(l.credit+1, loopSeen), 0
		l.on = l.credit == loopSeen && l.size >= loopCallers
	}
}

// judge settles the credit for a round.
func (l *callerLoop) judge(present int) {
	switch {
	case present != l.size:
		l.credit -= loopCost
	case l.slow:
		l.credit--
	case l.credit < loopCreditMost:
		l.credit++
	default:
		l.rested = 0
	}
	if l.credit <= 0 {
		l.end()
	}
}

// end has nobody waited for. A loop that has lasted is looked for again at once. Otherwise there is a rest, twice as long each time in a row.
func (l *callerLoop) end() {
	if l.on {
		*l = callerLoop{rest: l.rested, rested: longerRest(l.rested)}
	}
}

// drop ends the wait, and learns nothing from it.
func (l *callerLoop) drop() { l.waits = false }

// returned notes that somebody has come.
func (l *callerLoop) returned() {
	if !l.waits {
		return
	}
	now := time.Now()
	if l.queued == 0 {
		if now.Sub(l.began) >= loopLate {
			l.end()
			return
		}
		l.first = now
	}
	l.held += time.Duration(l.queued) * now.Sub(l.last)
	l.queued, l.last = l.queued+1, now
}

// enough says that nobody is waited for any more.
func (l *callerLoop) enough() bool { return !l.waits || l.queued >= l.size }

// hold is for how long the queue is held, unless more come before; 0 once that is over.
func (l *callerLoop) hold(now time.Time) time.Duration {
	if left := min(l.last.Add(delayPause).Sub(now), l.first.Add(delayMost).Sub(now)); left > 0 && !l.enough() {
		return left
	}
	l.waits = false
	l.slow = l.queued < l.size || l.held > time.Duration(l.queued)*loopMeanWait*l.took
	return 0
}
