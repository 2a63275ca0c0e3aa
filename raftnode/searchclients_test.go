package raftnode

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"time"

	"trivet/trivetpb"
)

// These clients check each response as it arrives. They use any member, ready or not.

// addAndRead increments the counter at random intervals, and reads it at once. No read may return less than was
// acknowledged or read before it began.
func (r *search) addAndRead(ctx context.Context) {
	var highestRead int64 // guarded by sim.mu
	read := func(n *Node) {
		r.sim.mu.Lock()
		least := max(r.added, highestRead)
		r.sim.mu.Unlock()
		text, err := simGet(n, "counter", r.scaled(time.Second))
		if err != nil {
			return
		}
		got, _ := strconv.ParseInt(text, 10, 64) // 0 if the key is missing
		if got < least {
			r.violation("stale read at %s: the counter is %d, but had reached %d", n.ID(), got, least)
		}
		r.sim.mu.Lock()
		defer r.sim.mu.Unlock()
		highestRead = max(highestRead, got)
	}
	var calls sync.WaitGroup
	defer calls.Wait()
	for rnd := newRandom(int64(r.seed)); ctx.Err() == nil; time.Sleep(time.Duration(rnd.Intn(int(r.writePause)))) { // virtual
		if up := r.up(); len(up) > 0 {
			calls.Go(func() {
				via := oneOf(rnd, up...)
				r.add(via)
				r.signal(event{acknowledged, via.ID()})
				read(oneOf(rnd, up...))
			})
		}
	}
}

// holdLeases renews one lease after another, often at the last moment. A lease may not expire within its TTL from when the
// last successful renewal was sent.
func (r *search) holdLeases(ctx context.Context) {
	rnd, ttl := newRandom(int64(r.seed)), r.scaled(time.Second)
	var lease uint64
	var heldUntil time.Time
	for pause := time.Duration(0); ; {
		select {
		case <-time.After(pause): // virtual
		case <-ctx.Done():
			return
		}
		pause = ttl / 50
		up, sent := r.up(), time.Now()
		if len(up) == 0 {
			continue
		}
		if lease == 0 {
			lease, heldUntil = r.grant(oneOf(rnd, up...), ttl), sent.Add(ttl)
		} else if p := r.renew(oneOf(rnd, up...), lease); p == nil {
			heldUntil = sent.Add(ttl)
			pause = time.Until(heldUntil) - ttl/oneOf[time.Duration](rnd, 2, 5, 20)
		} else if p.Code == trivetpb.Code_LEASE_NOT_FOUND {
			if early := time.Until(heldUntil); early > 0 {
				r.violation("lease %d expired at least %v early", lease, early)
			}
			lease = 0
		}
	}
}

// grant returns a new lease, or 0.
func (r *search) grant(via *Node, ttl time.Duration) uint64 {
	return r.call(via, wrapIn(new(trivetpb.Command), &trivetpb.LeaseGrant{TtlMs: uint64(ttl.Milliseconds())})).GetLease().GetLease()
}

func (r *search) renew(via *Node, lease uint64) *trivetpb.Problem {
	return r.call(via, wrapIn(new(trivetpb.Command), &trivetpb.LeaseKeepAlive{Lease: lease})).Problem
}

func (r *search) call(via *Node, command *trivetpb.Command) *trivetpb.Result {
	ctx, cancel := within(r.scaled(500 * time.Millisecond))
	defer cancel()
	results, err := via.Propose(ctx, []*trivetpb.Command{command})
	if p, failed := errors.AsType[*trivetpb.Problem](err); failed {
		return &trivetpb.Result{Problem: p}
	}
	return results[0]
}
