package raftnode

import (
	"context"
	"fmt"
	"time"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// Consistency specifies how fresh a read must be (docs/reference/http-keys.md).
type Consistency int32

const (
	// Linearizable sees every write acknowledged before the read began.
	Linearizable Consistency = iota
	// Bounded sees every write acknowledged more than MaxStaleness before the read began.
	Bounded
	// Session sees every write up to MinRevision.
	Session
	// Stale sees the local state, however old.
	Stale
)

func (c Consistency) String() string {
	switch c {
	case Linearizable:
		return "linearizable"
	case Bounded:
		return "bounded"
	case Session:
		return "session"
	case Stale:
		return "stale"
	}
	return fmt.Sprintf("Consistency(%d)", int(c))
}

// ReadOptions specifies how fresh the local state must be.
type ReadOptions struct {
	Consistency Consistency
	// MaxStaleness applies to Bounded reads.
	MaxStaleness time.Duration
	// MinRevision, if not 0, is a revision to wait for, at any Consistency.
	MinRevision uint64
}

// Proof describes the freshness that AwaitRead established.
type Proof struct {
	// Consistency is the level actually served: a Bounded read that needed a confirmation is
	// Linearizable.
	Consistency Consistency
	// Proven is false if no confirmation has succeeded since the member started.
	Proven bool
	// AsOf is when the last successful confirmation was requested, on the local monotonic clock. The
	// state includes every write acknowledged before then. It is valid only if Proven is set.
	AsOf time.Time
	// Staleness is the time since AsOf when AwaitRead returned; 0 for Linearizable.
	Staleness time.Duration
	// Time is the cluster's time during a Linearizable read, and may be unknown. Keys that expire by then
	// may still be in the store: see Store.Overdue.
	Time store.WallTime
}

// AwaitRead blocks until the local state is as fresh as requested. The error is a *trivetpb.Problem: NO_LEADER
// or TIMEOUT if ctx was done before a leader confirmed the read, or while the member was holding requests
// (hold.go); NOT_FRESH if MinRevision was not reached, nothing has been applied yet, or a snapshot is being
// loaded in place of a large state; DRAINING if the read cannot be served because the member has stopped or its
// state has diverged. A diverged member rejects even stale reads.
func (n *Node) AwaitRead(ctx context.Context, o ReadOptions) (Proof, error) {
	proof, err := Proof{}, n.awaitRelease(ctx, o.Consistency)
	if err == nil {
		err = n.awaitLoaded(ctx, o.Consistency)
	}
	if err == nil {
		proof, err = n.awaitRead(ctx, o)
	}
	if err == nil && n.store.Loading() { // the state was dropped during the wait
		proof, err = Proof{}, store.NotLoaded()
	}
	if p, ok := err.(*trivetpb.Problem); ok && p.Code == trivetpb.Code_TIMEOUT && n.snaps.Begun() > n.store.Index() {
		err = &trivetpb.Problem{Code: p.Code, Detail: "the read timed out while this member was receiving a snapshot: use another member"}
	}
	n.counters.read(proof, err)
	return proof, err
}

func (n *Node) awaitRead(ctx context.Context, o ReadOptions) (Proof, error) {
	if n.counters.diverged.Load() {
		if err := n.stopped(); err != nil {
			return Proof{}, err
		}
		// The member is about to fail (member.Diverge).
		return Proof{}, &trivetpb.Problem{Code: trivetpb.Code_DRAINING, Detail: "this member's state has diverged"}
	}
	if o.Consistency == Linearizable {
		proof, err := n.confirmRead(ctx)
		if err == nil {
			err = n.reads.AwaitRevision(ctx, o.MinRevision)
		}
		if err != nil {
			return Proof{}, err
		}
		return proof, nil
	}
	// Wait for the revision first, because the freshness proof ages during the wait.
	if err := n.reads.AwaitRevision(ctx, o.MinRevision); err != nil {
		return Proof{}, err
	}
	if o.Consistency != Bounded { // a bounded read without a proof is confirmed below
		if err := n.awaitState(ctx, o.Consistency); err != nil {
			return Proof{}, err
		}
	}
	asOf := n.reads.ProvenAsOf()
	p := Proof{Consistency: o.Consistency, AsOf: asOf, Staleness: time.Since(asOf), Proven: !asOf.IsZero()}
	if !p.Proven {
		p.Staleness = 0
	}
	// Staleness is measured after the read began, so this check is conservative.
	if o.Consistency != Bounded || (p.Proven && p.Staleness <= o.MaxStaleness) {
		return p, nil
	}
	return n.confirmRead(ctx)
}

// awaitState refuses a read until the member has applied an entry. After a start, it may not know which entries
// are committed until it hears from a leader, and its empty state would report keys as missing. A stale read
// fails without waiting.
func (n *Node) awaitState(ctx context.Context, c Consistency) error {
	if n.store.Index() > 0 {
		return nil
	}
	if c != Stale && n.reads.AwaitIndex(ctx, 1) == nil {
		return nil
	}
	if failed := n.stopped(); failed != nil {
		return failed
	}
	return &trivetpb.Problem{Code: trivetpb.Code_NOT_FRESH, Detail: "this member has just started and has no state until it finds a leader"}
}

// confirmRead waits until the local state is proven to be current.
func (n *Node) confirmRead(ctx context.Context) (Proof, error) {
	ri, err := n.reads.AwaitFresh(ctx)
	if err != nil {
		return Proof{}, err
	}
	return Proof{Consistency: Linearizable, AsOf: ri.Asked, Proven: true, Time: ri.Time}, nil
}

// FollowClosely permanently reduces the lag of Stale reads on a follower. By default, a follower without
// waiters or watches may apply the last write of a burst up to 100 ms late. After this call, it polls the
// leader every 5 ms until that write is committed.
func (n *Node) FollowClosely() { n.reads.FollowClosely() }

// WatchPauses notifies the member that a busy watch will buffer its events for the given duration. If that is
// at least 5 ms, a follower polls less often during that time, and so may lag further: it asks for the leader's
// commit index once no entry has arrived for 5 ms, instead of 1 ms after each entry. Callers that wait for a
// revision are not affected.
func (n *Node) WatchPauses(left time.Duration) { n.reads.WatchPauses(left) }
