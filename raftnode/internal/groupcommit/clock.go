package groupcommit

import (
	"sync"
	"time"
)

// No client can renew a lease while no entry is applied, so the replicated clock stops when an expected entry
// is overdue. The time at which it stops is set in advance. A timer would not do: in a process that resumes
// from a pause, an Expire could read the clock before the timer fires.
const (
	// stallGrace is how much longer than usual an entry may take before the clock stops.
	stallGrace = time.Second
	// maxEntryWait is the longest that the clock runs while an entry is expected, however slow recent entries
	// were. It equals the default timeout of a request.
	maxEntryWait = 5 * time.Second
)

// Leadership is a term that this member leads, from the time its term-start entry is applied.
type Leadership struct {
	Term  uint64
	Start uint64 // index of the term-start entry; all earlier ones are applied
	// ClockMS is the state's clock at the local time Since, when the term-start entry was applied. The
	// replicated clock advances from there, using only the monotonic clock.
	ClockMS uint64
	Since   time.Time

	mu      sync.Mutex    // lock order: Queue.mu, then mu
	stopAt  time.Time     // when the clock stops or has stopped; zero if no entry is expected
	stopped time.Duration // total duration of the stops that have ended
	// One entry at a time is timed, so a stall affects one sample however many entries it delays.
	timedSeq  uint64 // Batch.seq of the entry being timed; 0 for none
	timedFrom time.Time
	latencies [2]time.Duration // time from proposal to application of the last two timed entries
}

// Now returns the replicated clock, in milliseconds, for a new entry. It never decreases, and never
// runs faster than real time.
func (l *Leadership) Now() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.clockAt(time.Now())
}

func (l *Leadership) clockAt(now time.Time) uint64 {
	return l.ClockMS + uint64((now.Sub(l.Since) - l.stopped - l.stoppedFor(now)).Milliseconds())
}

// stoppedFor returns the length of the current stop, or 0 if the clock runs.
func (l *Leadership) stoppedFor(now time.Time) time.Duration {
	if l.stopAt.IsZero() {
		return 0
	}
	return max(now.Sub(l.stopAt), 0)
}

// entryWait returns how long the clock runs while an entry is expected.
func (l *Leadership) entryWait() time.Duration {
	return min(stallGrace+min(l.latencies[0], l.latencies[1]), maxEntryWait)
}

// proposed records that an entry is in flight.
func (l *Leadership) proposed(seq uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if l.timedSeq == 0 {
		l.timedSeq, l.timedFrom = seq, now
	}
	if overdue := now.Add(l.entryWait()); l.stopAt.IsZero() || overdue.Before(l.stopAt) {
		l.stopAt = overdue
	}
}

// applied records that the entry seq was applied, which restarts a stopped clock. If expected is set, another
// entry is in flight, or will be proposed when the clock reaches dueMS.
func (l *Leadership) applied(seq, dueMS uint64, expected bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if l.timedSeq != 0 && seq >= l.timedSeq {
		l.timedSeq, l.latencies = 0, [2]time.Duration{l.latencies[1], now.Sub(l.timedFrom)}
	}
	l.stopped += l.stoppedFor(now)
	l.stopAt = time.Time{}
	if expected {
		untilDue := time.Duration(dueMS-min(dueMS, l.clockAt(now))) * time.Millisecond
		l.stopAt = now.Add(untilDue + l.entryWait())
	}
}

// runClock lets the replicated clock run until the next entry is overdue. seq identifies the entry that was
// just applied, or is 0 at the start of a term. The caller must hold mu.
func (q *Queue) runClock(seq uint64) {
	if q.lead == nil {
		return
	}
	dueMS, expected := uint64(0), len(q.entries) > 0
	if !expected && q.NextTick != nil {
		dueMS, expected = q.NextTick()
	}
	q.lead.applied(seq, dueMS, expected)
	if q.expire != nil { // the waiting Expire's timer may have fired while the clock was stopped
		time.AfterFunc(time.Millisecond, q.Kick)
	}
}
