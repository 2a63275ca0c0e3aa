package shed

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// minBacklog is the number of pending requests that is always admitted.
	minBacklog = 8
	// maxWait caps the queueing of an active Limiter. A longer queue adds no throughput, and the
	// client resends a batch that takes a second.
	maxWait = 500 * time.Millisecond
	// holdFor is how long a Limiter stays active after the last timeout or refusal.
	holdFor = 2 * time.Second
)

// A Limiter admits requests to a queue. It refuses nothing until a request has timed out behind a
// backlog. It then refuses requests with similar or shorter timeouts if they would spend more than half
// of their spare time in the queue; the other half absorbs variations in speed.
//
// The zero value is ready to use. It is safe for concurrent use.
type Limiter struct {
	pending atomic.Int64

	mu          sync.Mutex
	activeUntil time.Time
	expired     time.Duration // the longest timeout that has expired while active
	// backlog and latency are moving averages over finished requests: how many were pending when they
	// were admitted, and how long they took. The quotient is the queue's speed.
	backlog float64
	latency time.Duration
	// base is the latency without a backlog, which refusals cannot reduce.
	base time.Duration
}

// A Ticket stands for an admitted request.
type Ticket struct {
	backlog  int64
	admitted time.Time // zero if the request is not measured
	timeout  time.Duration
}

// Admit reports whether a request may be queued, which an essential one always may. If so, Done must follow.
func (l *Limiter) Admit(deadline time.Time, essential bool) (Ticket, bool) {
	t := Ticket{backlog: l.pending.Add(1)}
	// Some of the requests that are always admitted are measured, so that a low estimate can recover.
	if t.backlog <= minBacklog/2 {
		return t, true
	}
	t.admitted = time.Now()
	t.timeout = deadline.Sub(t.admitted)
	if t.backlog > minBacklog && !essential && l.refuse(t) {
		l.pending.Add(-1)
		return Ticket{}, false
	}
	return t, true
}

func (l *Limiter) refuse(t Ticket) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !t.admitted.Before(l.activeUntil) || t.timeout > l.expired+l.expired/2 {
		return false
	}
	allowed := l.base + min((t.timeout-l.base)/2, maxWait)
	if l.latency < min(allowed, l.base+l.base/4) {
		allowed = max(allowed, 2*l.latency) // the backlog adds no delay, so let it double
	}
	if float64(t.backlog)*l.latency.Seconds() <= l.backlog*allowed.Seconds() {
		return false
	}
	l.activeUntil = t.admitted.Add(holdFor)
	return true
}

// Done ends a request. abandoned means that it got no result, which is a timeout if its deadline has passed.
func (l *Limiter) Done(t Ticket, abandoned bool) {
	l.pending.Add(-1)
	if t.admitted.IsZero() {
		return
	}
	now := time.Now()
	took := now.Sub(t.admitted)
	if abandoned && took < t.timeout {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	drained := float64(t.backlog)
	if abandoned {
		if !now.Before(l.activeUntil) {
			l.expired = 0
		}
		l.expired, l.activeUntil = max(l.expired, t.timeout), now.Add(holdFor)
		drained = 0 // it is unknown, and assuming the worst ends the collapse sooner
	} else if t.backlog <= minBacklog {
		l.base += (took - l.base) / minBacklog
	}
	// The averages cover about one backlog's worth of requests.
	l.backlog += (drained - l.backlog) / float64(t.backlog)
	l.latency += (took - l.latency) / time.Duration(t.backlog)
	l.base = min(l.base, l.latency)
}
