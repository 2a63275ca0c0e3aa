package client

import (
	"context"
	"math/rand/v2"
	"time"

	"trivet/client/internal/failover"
	"trivet/internal/poolkeys"
)

const (
	// targetBackoff is how long an instance is avoided after a connection to it has failed.
	targetBackoff = time.Second
	// maxFailures is how many requests in a row must fail before an instance is avoided for longer.
	// Occasional errors must not concentrate the load on a few instances.
	maxFailures = 3
	// maxCompared bounds the number of instances that are compared for one request.
	maxCompared = 16
)

// target is an instance as a PoolTransport sees it.
type target struct {
	poolkeys.Instance
	inFlight int
	failedAt time.Time
	// failures counts consecutive failed requests. From maxFailures on, the instance gets one request
	// per backoff, until one succeeds.
	failures int
	backoff  failover.Backoff
	// removed is canceled once the instance is no longer used. Idempotent requests that hang at the instance
	// are then retried elsewhere.
	removed context.Context
	remove  context.CancelFunc
	// lostAt is when the instance vanished from the pool without a drain, or zero.
	lostAt time.Time
}

// targets balances requests over a pool's instances. It is guarded by the transport's mutex.
type targets struct {
	zone string
	byID map[string]*target
	// lost holds, by address, the instances that vanished without a drain. While they outnumber the ready
	// instances, they keep receiving requests, because they have more likely lost contact with Trivet than
	// died.
	lost map[string]*target
	// all holds the instances that may get requests without a key, and local those of them in the caller's
	// zone. Both must be rebuilt if stale is set.
	local, all []*target
	stale      bool
}

// update records an instance's new state, which is the zero value if it has left.
func (ts *targets) update(id string, in poolkeys.Instance) {
	ts.stale = true
	t := ts.byID[id]
	if t != nil && t.Address != in.Address {
		delete(ts.byID, id)
		if t.State == poolkeys.Ready {
			t.lostAt = time.Now()
			ts.lost[t.Address] = t
		} else {
			t.remove()
		}
		t = nil
	}
	if in.Address == "" {
		return
	}
	if t == nil {
		t = ts.lost[in.Address]
		delete(ts.lost, in.Address)
	}
	if t == nil {
		t = new(target)
	}
	if t.removed == nil || t.removed.Err() != nil {
		t.removed, t.remove = context.WithCancel(context.Background())
	}
	if t.State != in.State || !t.lostAt.IsZero() {
		t.failures = 0 // the instance has probably restarted
	}
	in.Weight = max(in.Weight, 1)
	t.Instance, t.lostAt = in, time.Time{}
	ts.byID[id] = t
}

// rebuild recomputes local and all. It forgets lost instances that receive no requests and vanished more than
// 2*ttl ago: instances that expire for a common reason all do so within one ttl.
func (ts *targets) rebuild(ttl time.Duration) {
	ts.stale, ts.local, ts.all = false, ts.local[:0], ts.all[:0]
	for _, t := range ts.byID {
		if t.State == poolkeys.Ready {
			ts.all = append(ts.all, t)
		}
	}
	for address, t := range ts.lost {
		if t.removed.Err() != nil && time.Since(t.lostAt) > 2*ttl {
			delete(ts.lost, address)
		}
	}
	keep := len(ts.lost) > len(ts.all)
	for _, t := range ts.lost {
		if !keep {
			t.remove()
			continue
		}
		if t.removed.Err() != nil {
			t.removed, t.remove = context.WithCancel(context.Background())
		}
		ts.all = append(ts.all, t)
	}
	for _, t := range ts.all {
		if ts.zone != "" && t.Zone == ts.zone {
			ts.local = append(ts.local, t)
		}
	}
}

// failed records a connection failure. A lost instance that cannot be dialed is dropped as dead, unless it is
// the only candidate.
func (ts *targets) failed(t *target, unreachable bool) {
	t.failedAt = time.Now()
	if unreachable && ts.lost[t.Address] == t && len(ts.all) > 1 {
		delete(ts.lost, t.Address)
		t.remove()
		ts.stale = true
	}
}

// record counts the outcome of a request.
func (t *target) record(failed bool) {
	if !failed {
		t.failures = 0
	} else if t.failures++; t.failures == maxFailures {
		t.backoff.Start(time.Now())
	}
}

// pick returns the best instance for a request without a key, or nil if there is none.
func (ts *targets) pick() *target {
	now := time.Now()
	healthy := func(t *target) bool {
		return now.Sub(t.failedAt) >= targetBackoff && (t.failures < maxFailures || !t.backoff.Active(now))
	}
	for _, candidates := range [][]*target{ts.local, ts.all} {
		if t := leastLoaded(candidates, healthy); t != nil {
			if t.failures >= maxFailures {
				t.backoff.Start(now)
			}
			return t
		}
	}
	// All instances are failing, so reset their backoffs. With long backoffs, the first instance to recover
	// would get the whole load.
	for _, t := range ts.all {
		t.backoff = failover.Backoff{}
	}
	return leastLoaded(ts.all, func(t *target) bool { return time.Since(t.failedAt) >= routeRetry })
}

// leastLoaded compares up to maxCompared usable instances, starting at a random one, and returns the one with
// the fewest requests in flight for its weight, or nil if none is usable. Ties are broken at random, in
// proportion to weight.
func leastLoaded(all []*target, usable func(*target) bool) (best *target) {
	start, compared, tied := rand.IntN(max(len(all), 1)), 0, 0
	for i := 0; i < len(all) && compared < maxCompared; i++ {
		t := all[(start+i)%len(all)]
		if !usable(t) {
			continue
		}
		compared++
		switch {
		case best == nil || t.inFlight*best.Weight < best.inFlight*t.Weight:
			best, tied = t, t.Weight
		case t.inFlight*best.Weight == best.inFlight*t.Weight:
			if tied += t.Weight; rand.IntN(tied) < t.Weight {
				best = t
			}
		}
	}
	return best
}
