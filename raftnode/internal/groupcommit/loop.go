package groupcommit

import "time"

// callerLoop recognizes a fixed number of callers that each write again as soon as they are answered, and keeps them in one batch.
//
// batchDelay waits for the callers of the last batch, and takes those that are late for gone. But callers that share a process are late
// together, as when it collects its garbage. They then part into several batches, each of which looks like a stream of strangers to the
// wait after the one before, and stay parted for seconds. Their number does not change by that. So callerLoop goes by how many are present
// (answered, queued or under way) as a batch completes: in a loop, that reaches the same number again and again.
//
// Once it has found a loop, each batch waits until that many are queued: until nobody has come for delayPause, and for delayMost at most.
// That begins when the first is queued, because an empty queue holds nobody. A batch that has all callers, and was quick to get them, earns
// credit. Any other costs some, and when the credit is used up, batchDelay decides again.
type callerLoop struct {
	size int // how many callers there are, as far as is known

	// While it looks for a loop:
	seen   int // how often all were present
	unseen int // batches since they last were
	rest   int // for so many more batches it does not look

	// credit is above 0 while it has found one.
	credit int
	// nextRest is the rest after that loop; 0 for the first loop, and for one that has lasted.
	nextRest int

	// Of the wait for the next batch:
	waits       bool
	queued      int
	began       time.Time     // when the last batch completed
	took        time.Duration // by that batch
	first, last time.Time     // when the first and the last were queued; began for those that were there
	waited      time.Duration // by all who are queued together, until last
	cost        int           // of the wait that has ended
}

const (
	// loopCallers is so many that they hardly come back by chance.
	loopCallers = 8
	// loopSeen is how often all must have been present before they are waited for, and loopUnseen after how many batches
	// without that their number is forgotten.
	loopSeen, loopUnseen = 3, 32
	// A loop begins with a credit of loopCreditFirst, and has lasted once it would get more than loopCreditMost.
	loopCreditFirst, loopCreditMost = 3, 8
	// loopCost is the cost of a batch that lacks callers, or beside which strangers write.
	loopCost = 3
	// loopLate is how long the first caller may take to come back.
	loopLate = 50 * time.Millisecond
)

// completed notes that a batch is completed that took so long, while so many callers are present, of which so many are queued. It
// reports whether the next batch waits for them.
func (l *callerLoop) completed(present, queued int, took time.Duration, now time.Time) bool {
	switch {
	case l.credit > 0:
		l.judge(present)
	case l.rest > 0:
		l.rest--
	default:
		l.look(present)
	}
	l.waits, l.queued, l.took, l.waited, l.cost = l.credit > 0, queued, max(took, 1), 0, 0
	l.began, l.first, l.last = now, now, now
	return l.waits
}

// look looks for a loop.
func (l *callerLoop) look(present int) {
	switch l.unseen++; {
	case present > l.size || l.unseen > loopUnseen:
		l.size, l.seen, l.unseen = present, 1, 0
	case present == l.size:
		l.seen, l.unseen = l.seen+1, 0
		if l.seen >= loopSeen && l.size >= loopCallers {
			l.credit = loopCreditFirst
		}
	}
}

// judge settles the credit for a batch.
func (l *callerLoop) judge(present int) {
	if present != l.size {
		l.cost = max(l.cost, loopCost)
	}
	switch {
	case l.cost >= l.credit:
		l.end()
	case l.cost > 0:
		l.credit -= l.cost
	case l.credit < loopCreditMost:
		l.credit++
	default:
		l.nextRest = 0
	}
}

// end ends a loop that was found. The rests after loops that do not last are twice as long each time.
func (l *callerLoop) end() {
	if l.credit > 0 {
		*l = callerLoop{rest: l.nextRest, nextRest: longerRest(l.nextRest)}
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
	l.waited += time.Duration(l.queued) * now.Sub(l.last)
	l.queued, l.last = l.queued+1, now
}

// enough says that nobody is waited for any more.
func (l *callerLoop) enough() bool { return !l.waits || l.queued >= l.size }

// hold is for how long the queue is held, unless more come before; 0 once that is over. The wait then costs as many batches as would
// have been written while the callers waited, on average, and at least loopCost if some are missing.
func (l *callerLoop) hold(now time.Time) time.Duration {
	if !l.waits {
		return 0
	}
	if left := min(l.last.Add(delayPause).Sub(now), l.first.Add(delayMost).Sub(now)); left > 0 && !l.enough() {
		return left
	}
	all := l.enough()
	if !all {
		l.waited += time.Duration(l.queued) * now.Sub(l.last)
	}
	l.waits, l.cost = false, int(l.waited/time.Duration(max(l.queued, 1))/l.took)
	if !all {
		l.cost = max(l.cost, loopCost)
	}
	return 0
}
