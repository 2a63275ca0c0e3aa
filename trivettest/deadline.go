package trivettest

import (
	"sync"
	"time"
)

// deadline is a deadline that can be changed while goroutines wait for it.
type deadline struct {
	mu    sync.Mutex
	timer *time.Timer
	// over is closed when the deadline passes, and replaced if it is then set again.
	over chan struct{}
	// round counts calls to set, so that stale timers can be ignored.
	round uint64
}

func (d *deadline) init() { d.over = make(chan struct{}) }

// passed returns a channel that is closed when the deadline passes, even if it is changed in the meantime.
func (d *deadline) passed() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.over
}

// set sets the deadline. The zero time clears it.
func (d *deadline) set(t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
	d.round++
	select {
	case <-d.over:
		d.over = make(chan struct{})
	default: // keep the channel, so that current waiters see the new deadline
	}
	if t.IsZero() {
		return
	}
	left := time.Until(t)
	if left <= 0 {
		close(d.over)
		return
	}
	round := d.round
	d.timer = time.AfterFunc(left, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.round == round {
			close(d.over)
		}
	})
}
