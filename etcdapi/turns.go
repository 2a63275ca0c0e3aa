package etcdapi

import (
	"container/heap"
	"math/rand/v2"
	"sync"
	"time"
)

// turns says which watches of a stream are answered when. A watch that has not ended is in one place: the store has its wake, or it
// is in news, waiting or unpaced. All but wake belongs to the stream's goroutine, which calls due when woken or timer say so.
type turns struct {
	pace  *pace
	woken chan struct{} // has room for one
	timer *time.Timer

	mu   sync.Mutex
	news []*watcher

	// waiting has the watches that have news, and pause.
	waiting byTurn
	// unpaced has those that are due at once.
	unpaced []*watcher
}

// turn is what turns knows of a watch.
type turn struct {
	// last is when it was last answered, next when it will be.
	last, next time.Time
}

const (
	// Watches whose turns are within this part of a pause are answered together, in one write.
	togetherPart = 8
	// A pause is shorter by up to this part, by chance, so that watches that began together drift apart. Otherwise their client
	// would decode megabytes at a time, and its other calls wait for that.
	chancePart = 5
)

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
	for _, w := range news {
		heap.Push(&t.waiting, w)
	}
	due, t.unpaced = t.unpaced, nil
	now := time.Now()
	pause := t.pace.pause(now)
	for until := now.Add(pause / togetherPart); len(t.waiting) > 0 && t.waiting[0].turn.next.Before(until); {
		w := heap.Pop(&t.waiting).(*watcher)
		t.pace.count(w.turn.last)
		w.turn = turn{last: now, next: now.Add(pause - rand.N(pause/chancePart))}
		due = append(due, w)
	}
	if len(t.waiting) > 0 {
		t.timer.Reset(t.waiting[0].turn.next.Sub(now))
	}
	return due
}

// byTurn is a heap of watches, the next one first.
type byTurn []*watcher

func (h byTurn) Len() int           { return len(h) }
func (h byTurn) Less(i, j int) bool { return h[i].turn.next.Before(h[j].turn.next) }
func (h byTurn) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *byTurn) Push(w any)        { *h = append(*h, w.(*watcher)) }
func (h *byTurn) Pop() any {
	last := len(*h) - 1
	w := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return w
}
