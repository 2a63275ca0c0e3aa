package raftnode

import (
	"context"

	"trivet/internal/trivetpb"
)

// Client requests are held while the member does not know whether it may serve them: while it is paused
// (accusations.go), and just after its start, while it checks that its cluster has not been replaced
// (successor.go).

// holdsRequest reports whether a request with the given consistency must wait. Writes pass Linearizable.
func (n *Node) holdsRequest(c Consistency) bool {
	return n.accusations.paused.Load() || c != Stale && n.successor.holds()
}

// awaitRelease waits until a request may proceed. The error is a *trivetpb.Problem.
func (n *Node) awaitRelease(ctx context.Context, c Consistency) error {
	for n.holdsRequest(c) {
		if err := n.stopped(); err != nil {
			return err
		}
		if ctx.Err() != nil {
			detail := "the member has just started, and is contacting its peers"
			if why := n.pauseReason(); why != "" {
				detail = "the member is paused: " + why
			}
			return &trivetpb.Problem{Code: trivetpb.Code_NO_LEADER, Detail: detail}
		}
		if signal := n.changes(); n.holdsRequest(c) {
			n.awaitChange(ctx, signal)
		}
	}
	return nil
}

// heldResults converts an error of awaitRelease to the return values of Propose, which reports NO_LEADER in
// each command's result and never as its error.
func heldResults(commands int, p *trivetpb.Problem) ([]*trivetpb.Result, error) {
	if p.Code != trivetpb.Code_NO_LEADER {
		return nil, p
	}
	results := make([]*trivetpb.Result, commands)
	for i := range results {
		results[i] = &trivetpb.Result{Problem: p}
	}
	return results, nil
}
