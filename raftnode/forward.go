package raftnode

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/groupcommit"
	"trivet/raftnode/internal/peer"
	"trivet/store"
)

// maxForwardWait is the timeout of a forwarded batch, in case the leader neither responds nor is replaced.
const maxForwardWait = 60 * time.Second

// forward sends a batch to the leader in a new goroutine.
func (n *Node) forward(leader string, g *groupcommit.Batch) {
	commands := g.Commands
	if !n.spawn(func() {
		results, refused, err := n.callForward(g.Ctx, leader, commands)
		if err != nil && !errors.Is(err, peer.ErrNotSent) {
			n.log.Debug("a forwarded request was lost", "leader", leader, "commands", len(commands), "error", err)
			n.failover.SuspectLink()
		}
		n.proposer.Forwarded(g, results, refused, err)
	}) {
		n.proposer.Forwarded(g, nil, nil, peer.ErrNotSent) // the member has stopped
	}
}

func (n *Node) callForward(ctx context.Context, leader string, commands [][]byte) ([]*trivetpb.Result, *trivetpb.Problem, error) {
	ctx, cancel := context.WithTimeout(ctx, maxForwardWait)
	defer cancel()
	reply, err := n.peers.Call(ctx, leader, &trivetpb.PeerRequest{
		Request: &trivetpb.PeerRequest_Forward{Forward: &trivetpb.ForwardRequest{Commands: commands}},
	})
	if err != nil {
		return nil, nil, err
	}
	f := reply.GetForward()
	if f.GetProblem() == nil && len(f.GetResults()) != len(commands) {
		return nil, nil, fmt.Errorf("member %s received %d commands but returned %d results", leader, len(commands), len(f.GetResults()))
	}
	n.reads.Overhear(leader, f.GetTerm(), f.GetIndex())
	return f.GetResults(), f.GetProblem(), nil
}

// AwaitForwarded waits briefly until the local Store has applied the writes for which Propose has returned
// results, and reports whether it has. Only a follower has to wait.
func (n *Node) AwaitForwarded(ctx context.Context) bool {
	return n.reads.AwaitOverheard(ctx, 150*time.Millisecond) // clients may retry after 200 ms
}

// maxForwardResponseBytes keeps the response to a forwarded batch well within a frame. For the results that do
// not fit, the follower is told to retry, and then gets the cached results.
const maxForwardResponseBytes = peer.MaxFrame * 3 / 4

// serveForward proposes another member's commands. It validates them first, because a command that this version
// does not know would stop every member that cannot apply it.
func (n *Node) serveForward(ctx context.Context, from string, r *trivetpb.ForwardRequest) *trivetpb.ForwardReply {
	reply := &trivetpb.ForwardReply{Results: make([]*trivetpb.Result, len(r.Commands))}
	good := make([]groupcommit.Command, 0, len(r.Commands))
	decoder := forwardDecoders.Get().(*trivetpb.Decoder)
	for i, b := range r.Commands {
		if problem := checkCommand(decoder, b); problem != nil {
			n.log.Warn("a forwarded command was refused", "from", from, "problem", problem)
			reply.Results[i] = &trivetpb.Result{Problem: problem}
			continue
		}
		good = append(good, groupcommit.Command{Data: b, Kind: groupcommit.Identified})
	}
	decoder.Reset()
	forwardDecoders.Put(decoder)
	var results []*trivetpb.Result
	if len(good) > 0 {
		p, problem := n.proposer.Submit(good, true)
		if problem != nil {
			return &trivetpb.ForwardReply{Problem: problem}
		}
		ctx, cancel := context.WithTimeout(ctx, maxForwardWait)
		defer cancel()
		results = n.proposer.Wait(ctx, p)
		if done, err := n.reads.Committed(); err == nil {
			reply.Term, reply.Index = done.Term, done.Index
		}
	}
	size := 0
	for i := range reply.Results {
		if reply.Results[i] != nil {
			continue
		}
		result := results[0]
		results = results[1:]
		if size += result.SizeVT(); size > maxForwardResponseBytes {
			size -= result.SizeVT()
			result = &trivetpb.Result{Problem: &trivetpb.Problem{
				Code: trivetpb.Code_NO_LEADER, Unknown: true, Detail: "the result did not fit in the response to a follower",
			}}
		}
		reply.Results[i] = result
	}
	return reply
}

// forwardDecoders pools the decoders of serveForward. Reusing them is safe, because the decoded commands are
// only validated and never retained.
var forwardDecoders = sync.Pool{New: func() any { return new(trivetpb.Decoder) }}

// checkCommand decodes and validates a command. It returns nil if the command is valid.
func checkCommand(d *trivetpb.Decoder, b []byte) *trivetpb.Problem {
	c, err := d.Command(b)
	if err != nil {
		return &trivetpb.Problem{Code: trivetpb.Code_BAD_REQUEST, Detail: err.Error()}
	}
	return store.CheckCommand(c, store.Limits{MaxValueBytes: store.HardMaxValueBytes, MaxTxnOps: store.HardMaxTxnOps})
}
