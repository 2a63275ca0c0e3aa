package httpapi

import (
	"bytes"

	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
)

// commitMatchingRetry commits the first or only command of a request, and matches a retry to its first attempt.
//
// A retry may have another fingerprint than its first attempt; see request.KeyedWrite. If the idempotency key is
// taken, this member therefore examines the write that took it. If that is the same write, it proposes the command
// again with that write's fingerprint. A rejected proposal changes nothing, and the state machine still decides
// whether the caller may see the result.
func (c *call) commitMatchingRetry(command *trivetpb.Command, write request.KeyedWrite) ([]*trivetpb.Result, *trivetpb.Problem) {
	commands := []*trivetpb.Command{command}
	results, p := c.commitAsCaller(commands)
	taken := func() bool {
		return p == nil && results[0].GetProblem().GetCode() == trivetpb.Code_IDEMPOTENCY_KEY_REUSED
	}
	if !taken() || !write.HasOtherForms() {
		return results, p
	}
	if _, err := c.srv.node.AwaitRead(c.begin(), raftnode.ReadOptions{}); err != nil {
		return nil, &trivetpb.Problem{
			Code: trivetpb.Code_TIMEOUT, Unknown: true,
			Detail: "the idempotency key is in use, and this member could not check whether by this request: retry it",
		}
	}
	own := command.Fingerprint
	for _, first := range c.srv.node.Store().Fingerprints(string(command.IdempotencyKey)) {
		print := first[:]
		if taken() && !bytes.Equal(print, own) && write.Matches(print) {
			command.Fingerprint = print
			results, p = c.commitAsCaller(commands)
		}
	}
	return results, p
}
