package failover

import "time"

const minBackoff, maxBackoff = time.Second, 30 * time.Second

// A Backoff is a period that doubles each time it starts, from 1 to 30 seconds. It is reset only by 30 seconds
// of inactivity, and not by a success, because an intermittent fault lets many requests succeed. The zero value
// is inactive.
type Backoff struct {
	length time.Duration
	until  time.Time
}

// Active reports whether the period is running.
func (b *Backoff) Active(now time.Time) bool { return now.Before(b.until) }

// Start begins the next period, unless one is running, and reports whether it did.
func (b *Backoff) Start(now time.Time) bool {
	if b.Active(now) {
		return false
	}
	if now.Sub(b.until) > maxBackoff {
		b.length = 0
	}
	b.length = min(max(2*b.length, minBackoff), maxBackoff)
	b.until = now.Add(b.length)
	return true
}
