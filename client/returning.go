package client

import (
	"runtime"
	"sync/atomic"
	"time"
)

// The callers of a batch that has completed usually call again at once, and the next batch waits for them. Without that, the callers would
// split into two halves that take turns, and each batch would have half of the calls that it could. (Such halves pay only from halfCalls on.)
//
// The wait is far shorter than a timer of the runtime can measure, so the sender yields its processor until they are back. That is costly:
// each yield wakes another thread, which takes some of the callers to another processor. So the sender must know when the last one has
// come (returningCallers), and after a large batch it first sleeps until all its callers have begun to run.

const (
	// The yielding ends after maxEmptyYields turns of the scheduler without a new call, or after 1/callerWaitDivisor of the time that the
	// last batch took, at most maxCallerWait. After every threadYieldEvery turns without a new call the thread yields to other threads.
	callerWaitDivisor = 3
	maxCallerWait     = time.Millisecond
	maxEmptyYields    = 200
	threadYieldEvery  = 8

	// sleepCalls is from how many calls on a batch's sender sleeps. Fewer callers are back before its thread could be woken.
	sleepCalls = 32
	// maxCallerSleep ends the sleep. Callers that work for long after their answer keep the others from the processors.
	maxCallerSleep = 2 * time.Millisecond
)

// returningCallers tells when the callers that batches have woken have called again. It counts the calls of all batchers, because a caller that
// has read may write next. Any call counts as that of a woken caller.
type returningCallers struct {
	calls atomic.Int64 // so far
	// due is what calls will be when all are back. It is behind calls if nobody is expected.
	due atomic.Int64
}

// called counts a call. The caller must hold the mu of the call's batcher until the call is queued, so that a sender finds what is counted.
func (r *returningCallers) called() { r.calls.Add(1) }

// expect is called before n callers are woken: the first of them may be back before the last is woken. It returns what calls will be when
// these are back, and those who were expected before.
func (r *returningCallers) expect(n int) int64 {
	for {
		before := r.due.Load()
		if due := max(before, r.calls.Load()) + int64(n); r.due.CompareAndSwap(before, due) {
			return due
		}
	}
}

// await yields until there have been due calls, for so long at most. If it gives up, nobody is expected any more.
//
// Go's scheduler alone is not enough. Woken callers may be queued on another thread, which the system has suspended to run this one, and no
// other thread steals them while this goroutine keeps running. So now and then the thread itself yields.
func (r *returningCallers) await(due int64, most time.Duration) {
	began := time.Now()
	for last, empty := int64(0), 0; ; empty++ {
		calls := r.calls.Load()
		if calls >= due {
			return
		}
		if calls > last {
			last, empty = calls, 0
		}
		if empty == maxEmptyYields || time.Since(began) > most {
			r.due.Store(0)
			return
		}
		if empty%threadYieldEvery == threadYieldEvery-1 {
			yieldThread()
		}
		runtime.Gosched()
	}
}

// wokenCallers are the callers that one batch has woken.
type wokenCallers struct {
	// due (see returningCallers.expect) and counted belong to the sender. counted is how many will call running: those of a large batch.
	due     int64
	counted int32
	// ahead is how many have called running, less counted once the sender sleeps. Whoever makes it 0 then closes allRun.
	ahead  atomic.Int32
	allRun chan struct{}
}

// running is called once by each counted caller, when it has its answer.
func (w *wokenCallers) running() {
	if w.ahead.Add(1) == 0 {
		close(w.allRun)
	}
}

// sleep returns once all counted callers are running, or after maxCallerSleep. It is called once, after the last is woken.
func (w *wokenCallers) sleep() {
	if w.counted == 0 {
		return
	}
	w.allRun = make(chan struct{})
	if w.ahead.Add(-w.counted) == 0 {
		return
	}
	timer := time.NewTimer(maxCallerSleep)
	defer timer.Stop()
	select {
	case <-w.allRun:
	case <-timer.C:
	}
}

// expectCallers is called before the batch ends these calls.
func (b *batch) expectCallers(calls []*call) {
	n := 0
	for _, a := range calls {
		if !a.canceled() {
			n++
		}
	}
	if n > 0 && b.initial > 1 {
		b.woken.due = b.batcher.c.returning.expect(n)
	}
}

// wake ends a call as call.end does.
func (b *batch) wake(a *call) bool {
	if b.initial < sleepCalls {
		return a.end()
	}
	a.woken = &b.woken
	ended := a.end()
	if ended {
		b.woken.counted++
	}
	return ended
}

// awaitCallers gives the callers of a completed batch, which took so long, the chance to call again, so that their next calls share a batch with
// those that already wait. The completed batch still counts as in flight meanwhile (maySend); otherwise another sender would take the waiting calls.
func (b *batch) awaitCallers(took time.Duration) {
	if b.initial == 1 {
		runtime.Gosched()
		return
	}
	br := b.batcher
	br.mu.Lock()
	full := br.full()
	br.mu.Unlock()
	if !full {
		b.woken.sleep()
		br.c.returning.await(b.woken.due, min(took/callerWaitDivisor, maxCallerWait))
	}
}
