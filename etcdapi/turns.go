package etcdapi

import (
	"sync"
	"time"
)

// turns says which watches of a stream are answered when. A watch that has not ended is in one place: the store has its wake, or it
// is in news, waiting or unpaced. All but wake belongs to the stream's goroutine, which calls due when woken or timer say so.
//
// The watches that pause are answered together, in a round. Their events are then in the processor's cache for all of them, and both
// ends wake up once.
type turns struct {
	pace  *pace
	woken chan struct{} // has room for one
	timer *time.Timer

	mu   sync.Mutex
	news []*watcher

	// waiting has the watches that have news, and wait for the next round.
	waiting []*watcher
	// round is when the next one is. While no watch waits, it is the earliest time for one.
	round time.Time
	// unpaced has those that are due at once.
	unpaced []*watcher

	// given is when due last gave turns, paced how many of them began a pause, and events how many were sent in those.
	given         time.Time
	paced, events int
}

// turn is what turns knows of a watch.
type turn struct {
	// last is when it was last answered, next when its pause ends.
	last, next time.Time
}

func newTurns(p *pace) turns {
	timer := time.NewTimer(time.Hour)
	timer.Stop()
	return turns{pace: p, woken: make(chan struct{}, 1), timer: timer}
}

// wake notes that the store has news for a watch. It never waits.
func (t *turns) wake(w *watcher) {
	t.mu.Lock()
	t.news = append(t.news, w)
	t.mu.Unlock()
	t.signal()
}

func (t *turns) signal() {
	select {
	case t.woken <- struct{}{}:
	default:
	}
}

// soon gives a watch a turn that neither waits for a pause nor begins one: its first, or the next after an answer that was full.
func (t *turns) soon(w *watcher) {
	t.unpaced = append(t.unpaced, w)
	t.signal()
}

// due returns the watches whose turn it is, and sets the timer for the next ones.
func (t *turns) due() (due []*watcher) {
	t.mu.Lock()
	news := t.news
	t.news = nil
	t.mu.Unlock()
	due, t.unpaced = t.unpaced, nil
	now := time.Now()
	t.given, t.paced, t.events = now, 0, 0
	pause := t.pace.pause(now)
	give := func(w *watcher) {
		t.pace.count(w.turn.last)
		w.turn = turn{last: now, next: now.Add(pause)}
		t.paced++
		due = append(due, w)
	}
	for _, w := range news {
		if !now.Before(w.turn.next) {
			give(w)
			continue
		}
		if len(t.waiting) == 0 && !now.Before(t.round) {
			t.round = w.turn.next
		}
		t.waiting = append(t.waiting, w)
	}
	switch {
	case len(t.waiting) == 0:
	case now.Before(t.round):
		t.timer.Reset(t.round.Sub(now))
	default:
		for _, w := range t.waiting {
			give(w)
		}
		t.waiting, t.round = nil, now.Add(pause)
	}
	return due
}

// beganPause reports whether the turn that due has just given to a watch began a pause. That of a watch that catches up does not.
func (t *turns) beganPause(w *watcher) bool { return w.turn.last.Equal(t.given) }

// sent notes that a watch is sent so many events in its turn.
func (t *turns) sent(w *watcher, events int) {
	if t.beganPause(w) {
		t.events += events
	}
}

// answered notes that the watches that due has returned have had their turns. If they got very many events, their pause is longer.
// A round that others wait for is never put off.
func (t *turns) answered(due []*watcher) {
	end, longer := t.given.Add(pauseAfter(t.events)), false
	for _, w := range due {
		if t.beganPause(w) && w.turn.next.Before(end) {
			w.turn.next, longer = end, true
		}
	}
	if longer && len(t.waiting) == 0 && t.round.Before(end) {
		t.round = end
	}
}

// untilRound returns for how long the watches that pause get no answer; 0 or less if none does.
func (t *turns) untilRound() time.Duration { return time.Until(t.round) }
