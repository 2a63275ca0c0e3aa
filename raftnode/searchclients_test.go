package raftnode

import (
	"context"
	"errors"
	"time"

	"trivet/internal/trivetpb"
)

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

// callAnyone sends a command to a member that reports ready.
func (r *search) callAnyone(rnd *random, command *trivetpb.Command) *trivetpb.Result {
	via := r.balanced(rnd)
	if via == nil {
		return &trivetpb.Result{Problem: &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER}}
	}
	return r.call(via, command)
}
