package readindex

import (
	"container/heap"
	"context"
	"sync"
)

// waiters lets goroutines wait until a monotonic counter reaches a target.
type waiters struct {
	mu   sync.Mutex
	at   uint64
	heap waiterHeap
}

type waiter struct {
	target uint64
	done   chan struct{}
	place  int // index in the heap; -1 once removed
}

// advance raises the counter to the given value, and wakes the waiters whose target it has reached.
func (w *waiters) advance(at uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.at = max(w.at, at)
	for len(w.heap) > 0 && w.heap[0].target <= w.at {
		close(heap.Pop(&w.heap).(*waiter).done)
	}
}

// wait blocks until the counter reaches target. It returns ctx's error, or life's cause, if either is done
// first.
func (w *waiters) wait(ctx, life context.Context, target uint64) error {
	w.mu.Lock()
	if w.at >= target {
		w.mu.Unlock()
		return nil
	}
	me := &waiter{target: target, done: make(chan struct{})}
	heap.Push(&w.heap, me)
	w.mu.Unlock()
	var err error
	select {
	case <-me.done:
		return nil
	case <-ctx.Done():
		err = ctx.Err()
	case <-life.Done():
		err = context.Cause(life)
	}
	w.mu.Lock()
	if me.place >= 0 {
		heap.Remove(&w.heap, me.place)
	}
	w.mu.Unlock()
	return err
}

type waiterHeap []*waiter

func (h waiterHeap) Len() int           { return len(h) }
func (h waiterHeap) Less(i, j int) bool { return h[i].target < h[j].target }
func (h waiterHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].place, h[j].place = i, j
}
func (h *waiterHeap) Push(x any) {
	w := x.(*waiter)
	w.place = len(*h)
	*h = append(*h, w)
}
func (h *waiterHeap) Pop() any {
	last := len(*h) - 1
	w := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	w.place = -1
	return w
}
