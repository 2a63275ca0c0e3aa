package h2

import (
	"slices"
	"sync"
	"time"
)

// task is what a worker does.
type task interface{ run() }

// workers run tasks. They stay for further ones, because a new goroutine grows its stack anew. The one that has waited
// least is next: the processor's caches still have its stack.
type workers struct {
	mu   sync.Mutex
	idle []chan task
	// unused is how many of idle were not needed since dismissal was set, which runs while there are any.
	unused    int
	dismissal *time.Timer
	ended     bool
}

// dismissTime is how long a worker stays at least without a task.
const dismissTime = 5 * time.Second

// run has a worker do the task: one that waits, or a new one.
func (w *workers) run(t task) {
	w.mu.Lock()
	last := len(w.idle) - 1
	if last < 0 {
		w.mu.Unlock()
		go w.work(t)
		return
	}
	worker := w.idle[last]
	w.idle, w.unused = w.idle[:last], min(w.unused, last)
	w.mu.Unlock()
	worker <- t
}

func (w *workers) work(t task) {
	for next := make(chan task, 1); t != nil; t = <-next {
		t.run()
		if !w.enlist(next) {
			return
		}
	}
}

// enlist adds a worker to those that wait. It returns false if none is wanted any more.
func (w *workers) enlist(worker chan task) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended {
		return false
	}
	w.idle = append(w.idle, worker)
	if w.dismissal == nil {
		w.dismissLater()
	}
	return true
}

// dismissLater and dismiss are called with mu held.
func (w *workers) dismissLater() {
	w.unused = len(w.idle)
	w.dismissal = time.AfterFunc(dismissTime, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.dismiss(w.unused)
		if w.dismissal = nil; len(w.idle) > 0 {
			w.dismissLater()
		}
	})
}

func (w *workers) dismiss(n int) {
	for _, worker := range w.idle[:n] {
		close(worker)
	}
	w.idle, w.unused = slices.Delete(w.idle, 0, n), 0
}

// end has no worker stay from now on. Tasks are still done.
func (w *workers) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ended = true
	w.dismiss(len(w.idle))
	if w.dismissal != nil {
		w.dismissal.Stop()
	}
}
