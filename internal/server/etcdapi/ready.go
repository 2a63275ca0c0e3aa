package etcdapi

import "sync"

// readyQueue holds the watches of a stream that may have events to send. An open watch is either in
// the queue, being served, or registered with the store, so the queue holds each at most once.
type readyQueue struct {
	signal chan struct{} // buffered; push sends a value unless one is pending

	mu      sync.Mutex
	watches []*watcher
}

// push adds a watch. It never blocks and may be called from any goroutine.
func (q *readyQueue) push(w *watcher) {
	q.mu.Lock()
	q.watches = append(q.watches, w)
	q.mu.Unlock()
	select {
	case q.signal <- struct{}{}:
	default:
	}
}

// drain removes and returns all queued watches, oldest first.
func (q *readyQueue) drain() []*watcher {
	q.mu.Lock()
	defer q.mu.Unlock()
	watches := q.watches
	q.watches = nil
	return watches
}
