package raftnode

import (
	"context"
	"errors"
	"fmt"
	"time"

	"trivet/trivetpb"
)

// Reads with proven freshness: ReadIndex (Raft dissertation §6.4), confirmed
// by requests of our own. raft's VerifyLeader counts nonvoters, takes answers
// to requests that were sent before it was called, and waits behind fsyncs.
//
// The leader sends its commit index C once it has proof that no later leader had been
// elected when these reads began (confirm.go): by a round of questions, or by the ack
// of the follower that asks. Each read then waits until the local state has applied C.
//
// On a follower, a round (ask) sends the leader one request for all reads that
// wait, and the follower's own ack with it.

// Consistency is how fresh a read must be (docs/http-api.md).
type Consistency int

const (
	// Linearizable sees every write acknowledged before the read began.
	Linearizable Consistency = iota
	// Bounded sees every write acknowledged more than MaxStaleness before.
	Bounded
	// Session sees MinRevision and all before it.
	Session
	// Stale sees some past state.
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
	// AsOf is when the last successful confirmation was requested, on the local monotonic clock. The
	// state includes every write acknowledged before then. It is valid only if Proven is set.
	AsOf time.Time
	// Staleness is the time since AsOf when AwaitRead returned; 0 for Linearizable.
	Staleness time.Duration
	// Proven is false if no confirmation has succeeded since the member started.
	Proven bool
	// UnixMS is the cluster's time during a Linearizable read, or 0 if unknown. Keys that expire by then
	// may still be in the store: see Store.Overdue.
	UnixMS uint64
}

// readIndex is what a round proves: a state that has applied index holds every
// write acknowledged before asked.
type readIndex struct {
	term, index uint64
	unixMS      uint64
	asked       time.Time
}

// AwaitRead blocks until the local state is as fresh as requested. The error is a
// *trivetpb.Problem: NO_LEADER or TIMEOUT if no leader confirmed before ctx was done; NOT_FRESH if
// MinRevision was not reached or nothing has been applied yet; DRAINING if the member has stopped
// or its state has diverged. A diverged member rejects even stale reads.
func (n *Node) AwaitRead(ctx context.Context, o ReadOptions) (Proof, error) {
	proof, err := n.awaitRead(ctx, o)
	n.counters.read(proof, err)
	return proof, err
}

func (n *Node) awaitRead(ctx context.Context, o ReadOptions) (Proof, error) {
	if n.counters.diverged.Load() {
		if err := n.stopped(); err != nil {
			return Proof{}, err
		}
		// It is about to fail for that (diverge).
		return Proof{}, &trivetpb.Problem{Code: trivetpb.Code_DRAINING, Detail: "this member's state has diverged"}
	}
	if o.Consistency == Linearizable {
		proof, err := n.confirmRead(ctx)
		if err == nil {
			err = n.awaitRevision(ctx, o.MinRevision)
		}
		if err != nil {
			return Proof{}, err
		}
		return proof, nil
	}
	// The revision first: a proof grows older while it is waited for.
	if err := n.awaitRevision(ctx, o.MinRevision); err != nil {
		return Proof{}, err
	}
	if o.Consistency != Bounded { // which is confirmed below, if nothing was proven yet
		if err := n.awaitState(ctx, o.Consistency); err != nil {
			return Proof{}, err
		}
	}
	asOf := n.proof()
	p := Proof{Consistency: o.Consistency, AsOf: asOf, Staleness: time.Since(asOf), Proven: !asOf.IsZero()}
	if !p.Proven {
		p.Staleness = 0
	}
	// The bound counts from when the read began, which was before.
	if o.Consistency != Bounded || (p.Proven && p.Staleness <= o.MaxStaleness) {
		return p, nil
	}
	return n.confirmRead(ctx)
}

// awaitState refuses a read before the member has applied anything. It may have a log, and does
// not know what of that is committed before it hears of a leader: an empty state would say that
// keys do not exist. A stale read waits for nothing.
func (n *Node) awaitState(ctx context.Context, c Consistency) error {
	if n.store.Index() > 0 {
		return nil
	}
	if c != Stale && n.appliedIndex.wait(ctx, n.ctx.Done(), 1) == nil {
		return nil
	}
	if failed := n.stopped(); failed != nil {
		return failed
	}
	return &trivetpb.Problem{Code: trivetpb.Code_NOT_FRESH, Detail: "this member has just started and has no state until it finds a leader"}
}

// awaitRevision waits until the local state has a revision.
func (n *Node) awaitRevision(ctx context.Context, revision uint64) error {
	if revision <= n.store.Revision() {
		return nil
	}
	n.news.waiting.Add(1)
	defer n.news.waiting.Add(-1)
	n.storedNews() // it may be here, and not known to be committed
	n.commits.tell(n.raft.CommitIndex())
	if err := n.appliedRevision.wait(ctx, n.ctx.Done(), revision); err != nil {
		if failed := n.stopped(); failed != nil {
			return failed
		}
		return &trivetpb.Problem{
			Code:     trivetpb.Code_NOT_FRESH,
			Detail:   fmt.Sprintf("revision %d has not been applied yet; this member is at %d", revision, n.store.Revision()),
			Revision: n.store.Revision(),
		}
	}
	return nil
}

// confirmRead waits until the local state is proven to be as of now.
func (n *Node) confirmRead(ctx context.Context) (Proof, error) {
	for {
		signal := n.changes()
		var ri readIndex
		var err error
		if n.leaderID() == n.cfg.ID {
			ri, err = n.confirmRounds.join(ctx)
		} else {
			ri, err = n.askRounds.join(ctx)
		}
		if err == nil {
			err = n.appliedIndex.wait(ctx, n.ctx.Done(), ri.index)
		}
		if err == nil {
			n.proved(ri.asked)
			return Proof{Consistency: Linearizable, AsOf: ri.asked, Proven: true, UnixMS: ri.unixMS}, nil
		}
		if failed := n.stopped(); failed != nil {
			return Proof{}, failed
		}
		if ctx.Err() != nil {
			if n.leaderID() == "" {
				return Proof{}, &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Detail: "the read timed out waiting for a leader"}
			}
			return Proof{}, &trivetpb.Problem{Code: trivetpb.Code_TIMEOUT, Detail: fmt.Sprintf("the read timed out waiting for the leader's confirmation (%v)", err)}
		}
		// A read changes nothing: it may be tried again in any case.
		n.awaitChange(ctx, signal)
	}
}

// proved notes that the local state was proven as of a moment.
func (n *Node) proved(asOf time.Time) {
	n.proofMu.Lock()
	if asOf.After(n.provenAsOf) {
		n.provenAsOf = asOf
	}
	n.proofMu.Unlock()
}

// proof is the moment that the local state was last proven as of; zero if
// nothing has been proven since the node started.
func (n *Node) proof() time.Time {
	n.proofMu.Lock()
	defer n.proofMu.Unlock()
	return n.provenAsOf
}

// staleness is how old the local state is at most; false if nothing has
// been proven since the node started.
func (n *Node) staleness() (time.Duration, bool) {
	asOf := n.proof()
	if asOf.IsZero() {
		return 0, false
	}
	return time.Since(asOf), true
}

// ask is a round on a follower.
func (n *Node) ask(ctx context.Context, _ int) (readIndex, error) {
	leader := n.leaderID()
	if leader == "" || leader == n.cfg.ID {
		return readIndex{}, errors.New("raftnode: no other leader is known")
	}
	// As long as a confirmation may take there, and some for the way.
	ctx, cancel := context.WithTimeout(ctx, 3*n.cfg.Timing.Election)
	defer cancel()
	asked := time.Now()
	// Read here, after all reads of this round have begun: this member's ack
	// (ackOfAsker).
	term := n.raft.CurrentTerm()
	reply, err := n.peers.Call(ctx, leader, &trivetpb.PeerRequest{
		Request: &trivetpb.PeerRequest_ReadIndex{ReadIndex: &trivetpb.ReadIndexRequest{Term: term}},
	})
	if err != nil {
		return readIndex{}, err
	}
	r := reply.GetReadIndex()
	if r.GetProblem() != nil {
		return readIndex{}, r.Problem
	}
	n.commits.learn(leader, r.GetTerm(), r.GetIndex())
	return readIndex{term: r.GetTerm(), index: r.GetIndex(), unixMS: r.GetUnixMs(), asked: asked}, nil
}
