package shed

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// minBacklog is the backlog, in bytes, below which no request is refused.
	minBacklog = 64 << 10
	// requestBytes is added to each request's size for its fixed cost.
	requestBytes = 256
	// holdFor is how long a Limiter stays active after the last timeout or refusal.
	holdFor = 5 * time.Second
)

// A Limiter admits requests to a queue. It refuses nothing until a request has timed out behind a
// backlog, so a load that succeeds is unaffected. It then refuses requests that are expected to take
// more than half of their remaining time; the other half absorbs variations in speed.
//
// The zero value is ready to use. It is safe for concurrent use.
type Limiter struct {
	pending atomic.Int64 // bytes of admitted requests

	mu          sync.Mutex
	activeUntil time.Time
	// backlog and latency are moving averages over finished requests: the bytes that were pending when
	// they were admitted, and the seconds that they took. The quotient is the queue's speed.
	backlog, latency float64
}

// A Ticket stands for an admitted request.
type Ticket struct {
	size, backlog      int64
	admitted, deadline time.Time // zero if the backlog was too small to measure
}

// Admit reports whether a request of this many bytes may be queued. If so, Done must follow.
func (l *Limiter) Admit(bytes int, deadline time.Time) (Ticket, bool) {
	t := Ticket{size: int64(bytes) + requestBytes}
	// Some of the requests that are always admitted are measured, so that a low estimate can recover.
	if t.backlog = l.pending.Add(t.size); t.backlog < minBacklog/2 {
		return t, true
	}
	t.admitted, t.deadline = time.Now(), deadline
	l.mu.Lock()
	defer l.mu.Unlock()
	inTime := float64(t.backlog)*l.latency <= l.backlog*t.budget().Seconds()
	if inTime || t.backlog-t.size < minBacklog || !t.admitted.Before(l.activeUntil) {
		return t, true
	}
	l.pending.Add(-t.size)
	l.activeUntil = t.admitted.Add(holdFor)
	return Ticket{}, false
}

func (t Ticket) budget() time.Duration { return t.deadline.Sub(t.admitted) / 2 }

// Done ends a request. abandoned means that it got no result, which is a timeout if its deadline has passed.
func (l *Limiter) Done(t Ticket, abandoned bool) {
	l.pending.Add(-t.size)
	if t.admitted.IsZero() {
		return
	}
	now := time.Now()
	took := now.Sub(t.admitted)
	if abandoned && (now.Before(t.deadline) || t.budget() <= 0) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	// The averages cover about one backlog's worth of requests.
	weight := float64(t.size) / float64(t.backlog)
	if abandoned {
		// It is unknown how much of the backlog has drained. Assuming none ends the collapse sooner.
		t.backlog, l.activeUntil = 0, now.Add(holdFor)
	}
	l.backlog += weight * (float64(t.backlog) - l.backlog)
	l.latency += weight * (took.Seconds() - l.latency)
}
