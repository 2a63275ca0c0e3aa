package client

import (
	"cmp"
	"slices"
	"time"

	"trivet/client/internal/h1"
)

// Two rules maintain throughput under overload: slow batches are made smaller (resize), and a backlog is served
// newest first (backlogged). Without them, the queueing delay grows to the callers' timeout, and then every
// call expires while it is being executed.

const (
	// maxBatchTime caps the target duration of a batch. It is below batchTimeout.
	maxBatchTime = 750 * time.Millisecond
	// If a batch of at most smallBatchCalls calls and h1.Chunk bytes is slow, its size is not the cause.
	smallBatchCalls = 128
)

// resize adjusts the limit on the calls per batch after a request that took the given time. The target duration
// is a third of left, the time that its callers had until their deadline.
func (br *batcher) resize(calls, bytes int, took, left time.Duration) {
	target := min(left/3, maxBatchTime)
	br.mu.Lock()
	defer br.mu.Unlock()
	// Discount the round trip time, which smaller batches cannot shorten.
	br.fastest = min(took, cmp.Or(br.fastest, took)+took/1024)
	switch took -= br.fastest; {
	case took <= target/2:
		br.window = max(br.window, 2*calls)
	case took > target && calls <= smallBatchCalls && bytes <= h1.Chunk:
		// A small batch was slow, so the round trip itself has become longer. Raise the estimate, allowing for
		// the time that the batch spent waiting for the other batches in flight.
		own := (br.fastest + took) / time.Duration(max(br.senders, 1))
		br.fastest += max(own-br.fastest, 0) / 4
		fallthrough
	case took <= target:
		br.window = max(br.window, calls+calls/4+1)
	default:
		br.window = max(min(br.window, calls/2), 1)
	}
}

// backlogged reports whether the waiting calls exceed one batch and the oldest of them has used half of the
// time until its deadline. The newest calls then go first, because they can still succeed. The caller must hold
// mu.
func (br *batcher) backlogged() bool {
	if br.waiting <= br.nextBatchLimit() && br.bytes <= br.maxBytes {
		return false // all waiting calls fit into one batch
	}
	i := slices.IndexFunc(br.queue, func(a *call) bool { return a.wire != nil })
	return i >= 0 && br.c.now()-br.queue[i].began > time.Until(br.queue[i].deadline) && br.overtaking.allowed(br.queue[i], br.waiting)
}

// overtaking tells a backlog that a stall has left from an overload. In an overload, the oldest call soon expires.
// If as many calls have overtaken it as are waiting, the cluster can serve them all, so they are sent in order.
type overtaking struct {
	// oldest is when the oldest call began, and since counts the calls sent while it has been the oldest.
	oldest time.Duration
	since  int
	// inOrder is how many more calls are sent in order.
	inOrder int
}

// allowed reports whether newer calls may go before the oldest, which is late.
func (o *overtaking) allowed(oldest *call, waiting int) bool {
	switch {
	case o.inOrder > 0:
	case oldest.began != o.oldest:
		o.oldest, o.since = oldest.began, 0
	case o.since >= waiting:
		o.inOrder, o.since = waiting, 0
	}
	return o.inOrder == 0
}

func (o *overtaking) sent(calls int) { o.since, o.inOrder = o.since+calls, max(o.inOrder-calls, 0) }

// keepsPlace reports whether newer calls must not overtake this call in a backlog. If it timed out, a queue
// worker would stall or repeat finished work.
func (a *call) keepsPlace() bool { return a.kind == receiveCall || a.kind == jobCall || a.endsJob }

// newestFirst reorders a backlog: calls for which keepsPlace is true come first, in their order, followed by
// the other calls from newest to oldest.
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
