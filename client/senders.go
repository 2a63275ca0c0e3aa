package client

import (
	"math"
	"runtime"
	"time"
)

// The goroutines that send the batches of a batcher.

const (
	// The callers of a batch that has completed usually call again at once, and the next batch
	// waits for them. Without that, the callers would split into two halves that take turns, and
	// each batch would have half of the calls that it could. (That pays only from halfCalls on.)
	// The wait ends after maxEmptyYields turns of the scheduler without a new call, or after
	// 1/callerWaitDivisor of the time that the last batch took, at most maxCallerWait. After every
	// threadYieldEvery turns without a new call the thread yields to other threads.
	callerWaitDivisor = 3
	maxCallerWait     = time.Millisecond
	maxEmptyYields    = 200
	threadYieldEvery  = 8
)

// run sends batches until no call waits.
func (br *batcher) run() {
	var b *batch
	for {
		if b = br.take(b); b == nil {
			return
		}
		if br.write && b.initial >= halfCalls {
			br.dispatch() // the other half
		}
		began := time.Now()
		b.send()
		took := time.Since(began)
		br.awaitCallers(b.initial, took/callerWaitDivisor)
		if br.write {
			br.pauseAfter(b.initial, took)
		}
	}
}

// awaitCallers gives the callers of a completed batch, which had this many calls, the chance to
// call again, so that their next calls share a batch with those that already wait. The completed
// batch still counts as in flight meanwhile (maySend); otherwise another sender would take the
// waiting calls.
//
// If no other batch is in flight, there are usually no more callers than were woken. The wait ends
// once that many have come.
//
// Go's scheduler alone is not enough. Half of the woken callers may be queued on another thread,
// which the system has suspended to run this one, and no other thread steals them while this
// goroutine keeps running. If members and client share processors, that was so a third of the time,
// and the next batch had half of the callers. So now and then the thread itself yields.
func (br *batcher) awaitCallers(woken int, most time.Duration) {
	br.mu.Lock()
	all := br.waiting + woken
	if br.senders > 1 && !(br.write && woken >= halfCalls) {
		all = math.MaxInt
	}
	br.mu.Unlock()
	runtime.Gosched()
	if woken == 1 {
		return
	}
	began := time.Now()
	for last, turns := 0, 0; turns < maxEmptyYields && time.Since(began) < min(most, maxCallerWait); turns++ {
		br.mu.Lock()
		waiting, full := br.waiting, br.waiting >= br.maxCalls || br.bytes >= br.maxBytes
		br.mu.Unlock()
		if full || waiting >= all {
			return
		}
		if waiting > last {
			last, turns = waiting, 0
		}
		if turns%threadYieldEvery == threadYieldEvery-1 {
			yieldThread()
		}
		runtime.Gosched()
	}
}

// startSender has an idle goroutine run the batcher, or a new one if there is none.
func (c *Client) startSender(br *batcher) {
	select {
	case c.idleSenders <- br:
		return
	default:
	}
	if c.track() != nil {
		br.failWaiting()
		return
	}
	go c.sender(br)
}

// maxIdleSenders is how many goroutines are kept for the next batch. They are worth keeping because
// their stacks have already grown to the size that sending takes.
const maxIdleSenders = 16

func (c *Client) sender(br *batcher) {
	defer c.running.Done()
	for {
		br.run()
		if c.idleSenderCount.Add(1) > maxIdleSenders {
			c.idleSenderCount.Add(-1)
			return
		}
		select {
		case br = <-c.idleSenders:
			c.idleSenderCount.Add(-1)
		case <-c.ctx.Done():
			c.idleSenderCount.Add(-1)
			return
		}
	}
}

// failWaiting fails the calls that wait in the batcher of a closed client.
func (br *batcher) failWaiting() {
	var b *batch
	for {
		if b = br.take(b); b == nil {
			return
		}
		b.failClosed()
	}
}
