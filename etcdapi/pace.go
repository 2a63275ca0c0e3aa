package etcdapi

import (
	"sync"
	"time"
)

// An answer to a watch costs its member and its caller about the same whether it has one event or ten. So while many watches are busy,
// each pauses after an answer, and gets what came meanwhile in the next one. An event after a rest is sent at once.
const (
	// answerPause is how much each busy watch adds to the pause.
	answerPause = 250 * time.Microsecond
	// maxPause is the longest pause that the number of busy watches causes.
	maxPause = 16 * time.Millisecond
)

// A client that gets more than 250,000 events a second does little else than decode them, and does that faster if they come in few large answers.
// So watches also pause for a time that grows with the events that their stream has just sent.
const (
	// eventPause is that time for each event: two to four times what etcd's Go client takes to decode one.
	eventPause = 4 * time.Microsecond
	// maxEventsPause is the longest such pause, and the longest of all.
	maxEventsPause = 32 * time.Millisecond
)

// pauseAfter returns how long watches pause at least after their stream has sent so many events in one go.
func pauseAfter(events int) time.Duration {
	return min(time.Duration(events)*eventPause, maxEventsPause)
}

// pace counts the busy watches of a member: those that were answered in the present period of maxPause, or in the one before.
type pace struct {
	mu           sync.Mutex
	began        time.Time // the present period
	busy, before int
}

// pause returns how long a watch pauses at most, as things are now.
func (p *pace) pause(now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch age := now.Sub(p.began); {
	case age >= 2*maxPause:
		p.began, p.busy, p.before = now, 0, 0
	case age >= maxPause:
		p.began, p.busy, p.before = now, 0, p.busy
	}
	return min(time.Duration(max(p.busy, p.before, 1))*answerPause, maxPause)
}

// count notes that a watch is answered, whose last answer was then. It comes after pause, which begins new periods.
func (p *pace) count(last time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if last.Before(p.began) {
		p.busy++
	}
}
