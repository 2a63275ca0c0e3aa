package groupcommit

import "time"

// batchDelay makes the next batch wait a moment for the callers of the last one, who have their answers and may
// ask again.
//
// Without it, callers that write in a loop part in two halves. Those that came while a batch was under way are in
// the next one; those that the first batch answered come back while that is under way, and are in the one after it.
// This never ends by itself, and each caller waits for two batches per write. If the next batch waits until the
// callers are back, there are half as many batches, for half the processor time. Figures are in
// docs/design/performance-decisions.md, "Wait for callers that come back".
//
// Nobody says who will ask again, and the queue must not wait for a caller that does not. So it waits until enough of
// them are back, or none has come for twice as long as the last batch took (delayPause at most), and in any case no
// longer than three times that (delayMost at most). Callers that share the processors with the members need so long:
// an HTTP client of a standard library works longer on a write than the members do. It learns from each wait:
//
//   - which part of the callers come back. If it is half or less, or they take too long, there is no waiting for a
//     while, unless most of the last waits paid;
//   - whether other callers arrive at their own pace. They would be gathered in larger and larger batches, each of
//     them delayed, for no gain. If many wait as a batch is completed, there is no waiting for a while either.
//
// A single caller is not waited for, unless others shared its last batch. No batch waits for longer than
// delayMost, and after a time in which most waits were in vain, one in a hundred does. A write that is forwarded can
// meet that at its own member and at the leader.
//
// A Queue has one for its entries and one for its forwards; Queue.mu guards both. For entries, callerLoop decides instead while it has
// found a loop.
type batchDelay struct {
	callers int           // who are waited for, as far as they have to come; 0: nobody is
	came    int           // since the batch completed
	last    time.Time     // when it completed, or the last of those came
	pause   time.Duration // how long after that it ends
	until   time.Time     // when it ends in any case

	missing float64 // the part of the callers that need not come
	paid    int     // grows with each wait that paid, up to paidMost, and falls by paidCost with one in vain
	met     int     // batches in a row of which the others came
	rest    int     // so many batches more are not waited for
	rested  int     // how many were not after it was in vain the last time
	// waited says that the batch that left last was waited for, but for so many who were
	// absent.
	waited bool
	absent int
}

const (
	// It ends when nobody has come for pauseTimes what the batch took, delayPause at most, and in any case after
	// lastsTimes that, delayMost at most.
	pauseTimes, delayPause = 2, 5 * time.Millisecond
	lastsTimes, delayMost  = 3, 10 * time.Millisecond
	// delayMet is after how many batches of which enough have come more are waited for, and
	// after how many it is looked again whether they fit into a batch.
	delayMet = 8
	// delayRest is for how many batches nobody is waited for, at most, after it was in vain:
	// for delayMet the first time.
	delayRest = 128
	// A wait in vain costs as much as two that paid have saved.
	paidMost, paidCost = 8, 2
)

// completed notes that a batch is completed that took so long and had so many callers, while
// so many others wait. fit says whether all of them fit into a batch.
func (r *batchDelay) completed(callers, waiting int, fit bool, took time.Duration, now time.Time) {
	waited := r.waited
	r.drop()
	switch {
	case callers < 2:
	case r.rest > 0:
		r.rest--
	case !fit:
		r.rest = delayMet
	case waited && waiting-r.absent > max(1, callers/3):
		r.paid = 0 // those who came may have been others
		r.inVain()
	default:
		if waited {
			r.rested = 0
		}
		r.callers, r.came, r.last = callers, 0, now
		r.pause = min(pauseTimes*took, delayPause)
		r.until = now.Add(min(lastsTimes*took, delayMost))
	}
}

// drop has nobody waited for, and learns nothing from it.
func (r *batchDelay) drop() { r.callers, r.waited = 0, false }

// inVain has nobody waited for, for a while, and for twice as long each time in a row.
func (r *batchDelay) inVain() {
	r.missing, r.met = 0, 0
	r.rested = longerRest(r.rested)
	r.rest = r.rested
}

// longerRest returns for how many batches nobody is waited for, if a rest of so many has not helped.
func longerRest(last int) int { return min(max(2*last, delayMet), delayRest) }

// returned notes that somebody has come.
func (r *batchDelay) returned() {
	if r.callers == 0 {
		return
	}
	if now := time.Now(); now.Before(r.end()) {
		r.came++
		r.last = now
	}
}

// end is when it ends unless more come.
func (r *batchDelay) end() time.Time {
	if end := r.last.Add(r.pause); end.Before(r.until) {
		return end
	}
	return r.until
}

func (r *batchDelay) part() float64 { return float64(r.came) / float64(r.callers) }

// enough says that those have come who are waited for.
func (r *batchDelay) enough() bool { return r.callers == 0 || r.part() >= 1-r.missing }

// hold is for how long the queue is held, unless more come before. It learns from it once
// that is over, and returns 0 then.
func (r *batchDelay) hold(now time.Time) time.Duration {
	if r.callers == 0 {
		return 0
	}
	left, part := r.end().Sub(now), r.part()
	r.waited, r.absent = true, max(0, r.callers-r.came)
	switch {
	case r.enough():
		r.paid = min(r.paid+1, paidMost)
		if r.met++; r.met == delayMet {
			r.missing, r.met = r.missing/2, 0
		}
	case left > 0:
		return left
	case part <= 0.5 || !now.Before(r.until):
		if r.paid >= paidCost {
			r.paid -= paidCost
		} else {
			r.inVain()
		}
		r.waited = false
	default:
		r.missing, r.met = 1-part, 0
	}
	r.callers = 0
	return 0
}
