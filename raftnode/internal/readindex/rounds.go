package readindex

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"trivet/raftnode/internal/cpu"
)

const (
	// With one round at a time, a read on a busy member waits for the rest of the current round and then for
	// its own: one and a half round trips. So one more concurrent round (lane) is allowed for each
	// roundTripPerLane of round-trip time, up to maxRounds in total. On a faster network, sharing a round saves
	// more than the wait costs.
	roundTripPerLane = 500 * time.Microsecond
	maxRounds        = 8

	// lateAfter is how long a reader waits for its round before it also watches its context. Most rounds finish
	// much sooner, and a request's context starts its timer only when Done is called.
	lateAfter = 20 * time.Millisecond
)

// rounds shares each run of f among the readers that are waiting when it begins. A reader never joins
// a round in flight, because that round may miss a write that was acknowledged before the read began.
type rounds struct {
	// f runs one round. Concurrent calls have different lanes, below maxRounds.
	f     func(ctx context.Context, lane int) (Index, error)
	ctx   context.Context // the member's context, because a round outlives its readers
	spawn func(func()) bool
	// done and failed count rounds.
	done, failed atomic.Uint64

	mu    sync.Mutex
	next  *round // the round that has not begun yet; nil if no reader is waiting for one
	lanes [maxRounds]lane
	// fastest estimates the round trip. It rises slowly, because a slow round is usually just queueing.
	fastest time.Duration
}

// A lane is a goroutine that runs one round at a time. It is kept until the member stops, because a new
// one would have to grow its stack again.
type lane struct {
	wake  chan struct{} // nil until the goroutine is started; guarded by rounds.mu
	busy  bool          // set while the lane will check rounds.next before it sleeps; guarded by rounds.mu
	yield cpu.Yielder
}

// A round is one run of f.
type round struct {
	joined int // number of readers; guarded by rounds.mu until the round begins
	// done is closed once ri and err are set. soon is closed when the round ends or when lateAfter has passed,
	// whichever comes first. late is the timer for lateAfter.
	done, soon chan struct{}
	late       *time.Timer
	ri         Index
	err        error
}

func newRound() *round {
	o := &round{done: make(chan struct{}), soon: make(chan struct{})}
	o.late = time.AfterFunc(lateAfter, func() { close(o.soon) })
	return o
}

func (o *round) conclude(ri Index, err error) {
	o.ri, o.err = ri, err
	close(o.done)
	if o.late.Stop() {
		close(o.soon)
	}
}

// join returns the outcome of a round that begins after the call.
func (r *rounds) join(ctx context.Context) (Index, error) {
	r.mu.Lock()
	if r.next == nil {
		if r.ctx.Err() != nil || !r.wakeLane() {
			r.mu.Unlock()
			return Index{}, context.Cause(r.ctx)
		}
		r.next = newRound()
	}
	me := r.next
	me.joined++
	r.mu.Unlock()
	if by, ok := ctx.Deadline(); !ok || time.Until(by) > lateAfter {
		<-me.soon
	}
	select {
	case <-me.done:
		return me.ri, me.err
	default:
	}
	select {
	case <-me.done:
		return me.ri, me.err
	case <-ctx.Done():
		return Index{}, ctx.Err()
	}
}

// wakeLane wakes the first idle lane within the current width, if there is one. It returns false if the lane's
// goroutine cannot be started because the member has stopped. The caller must hold mu.
func (r *rounds) wakeLane() bool {
	for i := range r.width() {
		l := &r.lanes[i]
		if l.busy {
			continue
		}
		if l.wake == nil {
			wake := make(chan struct{}, 1)
			if !r.spawn(func() { r.run(i, wake) }) {
				return false
			}
			l.wake = wake
		}
		l.busy = true
		l.wake <- struct{}{}
		break
	}
	return true
}

func (r *rounds) run(lane int, wake <-chan struct{}) {
	for stopped := false; !stopped; {
		select {
		case <-wake:
		case <-r.ctx.Done():
			stopped = true // finish a round that is still waiting; join creates no new one
		}
		for o := r.take(lane); o != nil; o = r.take(lane) {
			began := time.Now()
			ri, err := r.f(r.ctx, lane)
			if err == nil {
				r.done.Add(1)
				r.took(time.Since(began))
			} else {
				r.failed.Add(1)
			}
			o.conclude(ri, err)
		}
	}
}

// take begins the next round. If there is none, it marks the lane as idle and returns nil.
func (r *rounds) take(lane int) *round {
	l := &r.lanes[lane]
	l.yield.Before(r.waiting)
	r.mu.Lock()
	defer r.mu.Unlock()
	o := r.next
	// A lane beyond the current width may go idle although a round is waiting, because the first lane is then
	// always busy and will take it.
	if l.busy = o != nil && lane < r.width(); !l.busy {
		return nil
	}
	r.next, l.yield.Shared = nil, o.joined
	return o
}

// width returns the number of lanes in use. The caller must hold mu.
func (r *rounds) width() int { return int(min(1+r.fastest/roundTripPerLane, maxRounds)) }

func (r *rounds) took(d time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.fastest = min(d, r.fastest+roundTripPerLane/50)
}

// waiting returns the number of readers that are waiting for a round to begin.
func (r *rounds) waiting() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.next == nil {
		return 0
	}
	return r.next.joined
}

func (r *rounds) stats() RoundStats {
	s := RoundStats{Done: r.done.Load(), Failed: r.failed.Load()}
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.lanes {
		if r.lanes[i].busy {
			s.InFlight++
		}
	}
	return s
}
