package httpapi

import (
	"errors"

	"trivet/internal/access"
	"trivet/internal/gate"
	"trivet/raftnode"
	"trivet/trivetpb"
)

// propose has the commands committed and applied for the caller, and returns one result for each.
// Every member builds the results, so the reservation here bounds their memory too.
func (c *call) propose(commands []*trivetpb.Command) ([]*trivetpb.Result, *trivetpb.Problem) {
	var memory int64
	for _, command := range commands {
		memory += c.srv.node.Store().ResultMemory(command.GetOp())
	}
	if p := c.reserveResults(memory); p != nil {
		return nil, p
	}
	gate.Sign(c.caller, commands)
	results, p := c.srv.gate.Propose(c.begin(), commands)
	c.noteRemaining(commands, results)
	return results, p
}

// nodeStopped returns a problem if the node no longer takes part in its cluster, else nil.
func (s *Server) nodeStopped() *trivetpb.Problem {
	select {
	case <-s.node.Done():
		return &trivetpb.Problem{Code: trivetpb.Code_DRAINING, Detail: "the member has failed or was closed, and no longer participates in the cluster"}
	default:
		return nil
	}
}

// errWrongResult means that the node returned a result of another kind than the command has.
var errWrongResult = errors.New("the member returned a result of an unexpected type")

// proposeOne proposes a single command, with the guards and the identity of the request. It returns
// the problem of the command as its own.
func (c *call) proposeOne(command *trivetpb.Command) (*trivetpb.Result, *trivetpb.Problem) {
	return c.proposeStamped(c.stamp(command))
}

// proposeStamped is proposeOne for a command that already has its guards and identity.
func (c *call) proposeStamped(command *trivetpb.Command) (*trivetpb.Result, *trivetpb.Problem) {
	if p := c.may(func(t *access.Token) *trivetpb.Problem { return t.Command(command) }); p != nil {
		return nil, p
	}
	results, p := c.proposeSole(command)
	if p != nil {
		return nil, p
	}
	return results[0], c.useResult(results[0])
}

// useResult sets the headers that come from the command's result, and returns the result's problem.
func (c *call) useResult(result *trivetpb.Result) *trivetpb.Problem {
	c.revision = result.Revision
	if result.Replayed {
		c.set("Trivet-Replayed", "true")
	}
	return result.Problem
}

// proposeOp is proposeOne for an operation.
func (c *call) proposeOp(op *trivetpb.Op) (*trivetpb.Result, *trivetpb.Problem) {
	return c.proposeOne(&trivetpb.Command{Command: &trivetpb.Command_Op{Op: op}})
}

// awaitRead waits until the local store is as fresh as requested. The proof is kept for the headers
// of the answer (setFreshness).
func (c *call) awaitRead(o raftnode.ReadOptions) *trivetpb.Problem {
	ctx := c.r.Context()
	if o.Consistency != raftnode.Stale { // stale reads wait for nothing
		ctx = c.begin()
	}
	proof, err := c.srv.node.AwaitRead(ctx, o)
	if err != nil {
		return c.srv.problemOf(err, false)
	}
	c.proof, c.fresh = proof, true
	return nil
}

// problemOf converts an error of the node to the problem for the answer. write must be set if the
// cluster may have received the request as a write.
func (s *Server) problemOf(err error, write bool) *trivetpb.Problem {
	return s.gate.Problem(err, write)
}
