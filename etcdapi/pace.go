package etcdapi

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"
)

// An answer to a watch costs its member and its caller about the same whether it has one event or ten. So while many watches are busy,
// each pauses after an answer, and gets what came meanwhile in the next one. An event after a rest is sent at once.
const (
	// answerPause is how much each busy watch adds to the pause.
	answerPause = 300 * time.Microsecond
	// maxPause is the longest pause, and so the longest that an event waits for others.
	maxPause = 10 * time.Millisecond
)

// pace counts the busy watches of a member: those that were answered in the present period of maxPause, or in the one before.
type pace struct {
	mu           sync.Mutex
	began        time.Time // the present period
	busy, before int
}

// await returns when a watch that was last answered at *last may be answered again, and sets that to now. It returns false if ctx
// ends before.
func (p *pace) await(ctx context.Context, last *time.Time) bool {
	// Each pause has another length. Watches that are answered together would have their client decode megabytes at a time, and
	// its other calls wait for that.
	pause := p.pause()
	if left := pause - rand.N(pause/2) - time.Since(*last); left > 0 {
		timer := time.NewTimer(left)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-ctx.Done():
			return false
		}
	}
	*last = p.count(*last)
	return true
}

// pause returns how long a watch pauses at most, as things are.
func (p *pace) pause() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return min(time.Duration(max(p.busy, p.before, 1))*answerPause, maxPause)
}

// count notes an answer to a watch whose last one was then, and returns the time.
func (p *pace) count(last time.Time) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	switch age := now.Sub(p.began); {
	case age >= 2*maxPause:
		p.began, p.busy, p.before = now, 0, 0
	case age >= maxPause:
		p.began, p.busy, p.before = now, 0, p.busy
	}
	if last.Before(p.began) {
		p.busy++
	}
	return now
}
