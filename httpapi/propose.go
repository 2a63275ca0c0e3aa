package httpapi

import (
	"errors"

	"trivet/httpapi/internal/encode"
	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/access"
	"trivet/internal/server/gate"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// authorizeAndCommit checks the caller's permission for a command, and commits it. The command must already have
// its guards and identity (stamp). It returns a problem if the check or the proposal fails, or if the result has one.
func (c *call) authorizeAndCommit(command *trivetpb.Command) (*trivetpb.Result, *trivetpb.Problem) {
	defer c.summarizeIfSlow(&trivetpb.BatchOp{Op: command.GetOp()})
	if p := c.may(func(t *access.Token) *trivetpb.Problem { return t.Command(command) }); p != nil {
		return nil, p
	}
	results, p := c.commitMatchingRetry(command, request.KeyedWrite{Command: command})
	if p != nil {
		return nil, p
	}
	return results[0], c.useResult(results[0])
}

// commitAsCaller signs commands with the caller's token, commits them, records them in the audit log of writes, and
// returns one result for each. It first reserves memory for the results. Every member builds the same results, so
// this reservation also bounds the memory that the other members use for them.
func (c *call) commitAsCaller(commands []*trivetpb.Command) ([]*trivetpb.Result, *trivetpb.Problem) {
	var memory int64
	for _, command := range commands {
		memory += c.srv.node.Store().ResultMemory(command.GetOp())
	}
	if p := c.reserveResults(memory); p != nil {
		return nil, p
	}
	gate.Sign(c.caller, commands)
	results, p := c.srv.gate.CheckLevelAndCommit(c.begin(), commands)
	if audit := c.srv.writeAudit; audit != nil {
		audit.Record(c.begin(), c.r.RemoteAddr, c.caller, commands, results, p)
	}
	c.noteRemaining(commands, results)
	return results, p
}

// nodeStopped returns a problem if the member no longer takes part in its cluster, else nil.
func (s *Server) nodeStopped() *trivetpb.Problem {
	select {
	case <-s.node.Done():
		return &trivetpb.Problem{Code: trivetpb.Code_DRAINING, Detail: "the member has failed or was closed, and no longer participates in the cluster"}
	default:
		return nil
	}
}

// errWrongResult means that a result's type does not match its command.
var errWrongResult = errors.New("the member returned a result of an unexpected type")

// proposeFor proposes a single command, with the guards and the identity of the request, and returns the part of
// the result that get extracts. It returns a problem if the command fails, or if the result is of another type.
func proposeFor[R any](c *call, get func(*trivetpb.Result) *R, command *trivetpb.Command) (*R, *trivetpb.Problem) {
	result, p := c.authorizeAndCommit(c.stamp(command))
	if p != nil {
		return nil, p
	}
	if get(result) == nil {
		return nil, c.srv.problemOf(errWrongResult, true)
	}
	return get(result), nil
}

// useResult sets the headers that come from the command's result, and returns the result's problem.
func (c *call) useResult(result *trivetpb.Result) *trivetpb.Problem {
	c.revision = result.Revision
	if result.Replayed {
		c.set("Trivet-Replayed", "true")
	}
	return result.Problem
}

// proposeOp is authorizeAndCommit for an operation, with the guards and the identity of the request.
func (c *call) proposeOp(op *trivetpb.Op) (*trivetpb.Result, *trivetpb.Problem) {
	return c.authorizeAndCommit(c.stamp(&trivetpb.Command{Command: &trivetpb.Command_Op{Op: op}}))
}

// problemOf converts a member's error to an API problem. Set write if the cluster may have received a write.
func (s *Server) problemOf(err error, write bool) *trivetpb.Problem {
	return s.gate.Problem(err, write)
}

// checkAndWriteOp is like writeOp, but first validates the operation, to keep an invalid one out of the log.
func (c *call) checkAndWriteOp(op *trivetpb.Op) *trivetpb.Problem {
	if p := store.Check(op, c.srv.limits); p != nil {
		return p
	}
	return c.writeOp(op)
}

// writeOp proposes an operation, and responds with its result and the revision.
func (c *call) writeOp(op *trivetpb.Op) *trivetpb.Problem {
	result, p := c.proposeOp(op)
	if p != nil {
		return p
	}
	doc := c.newDocument(media.JSON)
	doc.status = encode.ResultStatus(result, nil)
	doc.Result(op, result)
	doc.end()
	return nil
}
