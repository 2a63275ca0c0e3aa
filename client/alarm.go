package client

import (
	"sync"
	"time"
)

// alarms calls functions at given times, with one timer of the runtime for all of them. Each
// request has two or three deadlines, which nearly always end unused. With a timer for each, the
// runtime would wake a thread whenever a new one is the earliest: a tenth of a millisecond that a
// single call does not need to spend. An alarm that is stopped leaves the timer as it is. When the
// timer fires and finds nothing due, it is set again for the earliest alarm.
type alarms struct {
	mu    sync.Mutex
	timer *time.Timer // nil before the first alarm
	next  time.Time   // when it fires; zero if it is not set
	list  []*alarm    // a few for each request in progress
}

// alarm is one function to be called.
type alarm struct {
	at    time.Time
	f     func()
	index int // in the list; -1 once it is removed
}

// after calls f after d. All alarms that are due are called in the same goroutine, so f must not
// block.
func (s *alarms) after(d time.Duration, f func()) *alarm { return s.at(time.Now().Add(d), f) }

// at is after for a point in time.
func (s *alarms) at(t time.Time, f func()) *alarm {
	a := &alarm{at: t, f: f}
	s.mu.Lock()
	defer s.mu.Unlock()
	a.index = len(s.list)
	s.list = append(s.list, a)
	if s.next.IsZero() || a.at.Before(s.next) {
		s.set(a.at)
	}
	return a
}

// stop cancels the alarm. Its function may already be running.
func (s *alarms) stop(a *alarm) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.remove(a)
}

// remove removes an alarm from the list, if it is still there. The caller must hold mu.
func (s *alarms) remove(a *alarm) {
	if a.index < 0 {
		return
	}
	last := len(s.list) - 1
	s.list[a.index] = s.list[last]
	s.list[a.index].index = a.index
	s.list[last] = nil
	s.list = s.list[:last]
	a.index = -1
}

// set sets the timer. The caller must hold mu.
func (s *alarms) set(at time.Time) {
	s.next = at
	if d := time.Until(at); s.timer == nil {
		s.timer = time.AfterFunc(d, s.fire)
	} else {
		s.timer.Reset(d)
	}
}

// fire calls the functions of all alarms that are due.
func (s *alarms) fire() {
	var due []*alarm
	s.mu.Lock()
	now := time.Now()
	var next time.Time
	for i := 0; i < len(s.list); {
		switch a := s.list[i]; {
		case !a.at.After(now):
			s.remove(a) // and look at the one that is now in its place
			due = append(due, a)
			continue
		case next.IsZero() || a.at.Before(next):
			next = a.at
		}
		i++
	}
	if s.next = next; !next.IsZero() {
		s.set(next)
	}
	s.mu.Unlock()
	for _, a := range due {
		a.f()
	}
}

// close removes all alarms. Alarms that are added later still fire.
func (s *alarms) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.list) > 0 {
		s.remove(s.list[0])
	}
	if s.next = (time.Time{}); s.timer != nil {
		s.timer.Stop()
	}
}
