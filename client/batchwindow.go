package client

import (
	"cmp"
	"slices"
	"time"

	"trivet/client/internal/h1"
)

// Two rules keep an overloaded queue useful. Without them, the wait grows to the callers' timeout,
// and then every call expires while it is being executed.

const (
	// maxBatchTime is the time that a batch should take at most. It is below batchTimeout.
	maxBatchTime = 750 * time.Millisecond
	// A batch of up to smallBatchCalls and h1.Chunk bytes is not slow because of its size.
	smallBatchCalls = 128
)

// resize adjusts the window after a request, so that a batch takes a third of its callers' time.
func (br *batcher) resize(calls, bytes int, took, left time.Duration) {
	target := min(left/3, maxBatchTime)
	br.mu.Lock()
	defer br.mu.Unlock()
	// Smaller batches cannot shorten the round trip to a distant cluster.
	br.fastest = min(took, cmp.Or(br.fastest, took)+took/1024)
	switch took -= br.fastest; {
	case took <= target/2:
		br.window = max(br.window, 2*calls)
	case took > target && calls <= smallBatchCalls && bytes <= h1.Chunk:
		// The round trip itself has become longer, even if the batch waited for the others in flight.
		own := (br.fastest + took) / time.Duration(max(br.senders, 1))
		br.fastest += max(own-br.fastest, 0) / 4
		fallthrough
	case took <= target:
		br.window = max(br.window, calls+calls/4+1)
	default:
		br.window = max(min(br.window, calls/2), 1)
	}
}

// backlogged reports whether the oldest waiting call has used half of its time. The newest calls
// then go first, because they can still succeed. The caller must hold mu.
func (br *batcher) backlogged() bool {
	if br.waiting <= br.nextBatchLimit() && br.bytes <= br.maxBytes {
		return false // all fit into one batch
	}
	i := slices.IndexFunc(br.queue, func(a *call) bool { return a.wire != nil })
	return i >= 0 && br.c.now()-br.queue[i].began > time.Until(br.queue[i].deadline)
}

// keepsPlace reports whether newer calls must not overtake the call. If it expired, a queue worker
// would stall or repeat finished work.
func (a *call) keepsPlace() bool { return a.kind == receiveCall || a.kind == jobCall || a.endsJob }

// newestFirst moves the calls that keep their place to the front, and reverses the others.
func newestFirst(queue []*call) {
	var kept []*call
	others := slices.DeleteFunc(queue, func(a *call) bool {
		if a.keepsPlace() {
			kept = append(kept, a)
		}
		return a.keepsPlace()
	})
	slices.Reverse(kept)
	copy(queue[len(others):], kept)
	slices.Reverse(queue)
}

// oldestFirst restores the order of the calls that newestFirst has reversed.
func oldestFirst(queue []*call) {
	for len(queue) > 0 && queue[0].keepsPlace() {
		queue = queue[1:]
	}
	slices.Reverse(queue)
}
