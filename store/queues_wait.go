package store

import (
	"container/list"
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
)

// Limits of waiting for jobs. They are local to a member.
const (
	MaxQueueWaiters  = 5120
	MaxReceiveWaitMS = 60_000
)

// jobWaiters wakes a member's idle workers in FIFO order, at most one per ready job. A woken worker
// holds a claim until this store has applied its receive. Until then the job still looks ready, and
// must not wake another worker.
type jobWaiters struct {
	// mu is locked before the store's lock.
	mu sync.Mutex
	// lines holds a waitLine for each queue with waiters or claims. settling is the subset with released claims
	// that end once the store reaches a revision.
	lines, settling map[string]*waitLine
	// waiting is the number of waiters, and active the number of entries in lines.
	waiting, active atomic.Int32
}

func newJobWaiters() *jobWaiters {
	return &jobWaiters{lines: map[string]*waitLine{}, settling: map[string]*waitLine{}}
}

type waitLine struct {
	waiters list.List // of *jobWaiter
	claims  int
	// until has the revisions at which released claims end.
	until []uint64
}

type jobWaiter struct {
	op    *trivetpb.ReceiveOp
	woken chan struct{}
}

// JobWaiters returns the number of callers blocked in AwaitReceive, without locking.
func (s *Store) JobWaiters() int { return int(s.jobWaiters.waiting.Load()) }

// CanReceive reports whether a receive would find a job in the current state. It returns true while the Store
// is Loading, because the state is unknown.
func (s *Store) CanReceive(op *trivetpb.ReceiveOp) bool {
	s.mu.rLockNow()
	defer s.mu.RUnlock()
	q, ok := btrees.Of(&s.state.queues.byName).Get(cast.String(op.Queue))
	return ok && q.available(op) > 0 || s.Loading()
}

// AwaitReceive blocks until it is the caller's turn to receive a ready job. The caller must then propose a
// receive, and call release once with the result's revision, or 0 if there is none. Another member
// may take the job first.
//
// The error is the context's, or an OVERLOADED *trivetpb.Problem beyond MaxQueueWaiters.
func (s *Store) AwaitReceive(ctx context.Context, op *trivetpb.ReceiveOp) (release func(revision uint64), _ error) {
	w, me, queue := s.jobWaiters, &jobWaiter{op, make(chan struct{})}, string(op.Queue)
	w.mu.Lock()
	defer w.mu.Unlock()
	line := w.lines[queue]
	if line == nil {
		line = new(waitLine)
		w.lines[queue] = line
		w.active.Add(1)
	}
	place := line.waiters.PushBack(me)
	w.waiting.Add(1)
	s.dispatch(queue)
	full := w.waiting.Load() > MaxQueueWaiters
	if !full {
		w.mu.Unlock()
		select {
		case <-me.woken:
		case <-ctx.Done():
		}
		w.mu.Lock()
	}
	select {
	case <-me.woken:
		return func(revision uint64) {
			w.mu.Lock()
			defer w.mu.Unlock()
			line.until = append(line.until, revision)
			s.dispatch(queue)
		}, nil
	default:
	}
	line.waiters.Remove(place)
	w.waiting.Add(-1)
	s.dispatch(queue)
	if full {
		return nil, trivetpb.Problemf(trivetpb.Code_OVERLOADED, "%d requests already wait for jobs at this member: retry later or at another member", MaxQueueWaiters)
	}
	return nil, ctx.Err()
}

// wakeWorkers is called after an entry that changed the given queues or replaced the whole state, and wakes the
// workers that can now receive a job.
func (s *Store) wakeWorkers(changed []string, replaced bool) {
	w := s.jobWaiters
	if w.active.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	others := w.settling
	if replaced {
		others = w.lines
	}
	for queue := range others {
		s.dispatch(queue)
	}
	for _, queue := range changed {
		s.dispatch(queue)
	}
}

// dispatch ends a queue's settled claims and wakes as many waiters as there are unclaimed jobs. The
// caller holds jobWaiters.mu.
func (s *Store) dispatch(queue string) {
	w := s.jobWaiters
	line := w.lines[queue]
	if line == nil {
		return
	}
	s.mu.rLockNow()
	defer s.mu.RUnlock()
	q, ok := btrees.Of(&s.state.queues.byName).Get(queue)
	revision := s.state.revision
	line.claims -= len(line.until)
	line.until = slices.DeleteFunc(line.until, func(until uint64) bool { return until <= revision })
	line.claims += len(line.until)
	for next := line.waiters.Front(); next != nil && ok && !q.paused && line.claims < q.ready.len(); {
		place, waiter := next, next.Value.(*jobWaiter)
		next = next.Next()
		if line.claims < q.available(waiter.op) && (!waiter.op.Ordered || line.claims == 0) {
			line.waiters.Remove(place)
			w.waiting.Add(-1)
			line.claims++
			close(waiter.woken)
		}
	}
	if len(line.until) > 0 {
		w.settling[queue] = line
	} else {
		delete(w.settling, queue)
	}
	if line.claims == 0 && line.waiters.Len() == 0 {
		delete(w.lines, queue)
		w.active.Add(-1)
	}
}
