package httpapi

import (
	"bytes"

	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// proposeFirst proposes the first or only command of a request.
//
// A retry may have another fingerprint than its first attempt; see request.KeyedWrite. If the idempotency key is
// taken, this member therefore examines the write that took it. If that is the same write, it proposes the command
// again with that write's fingerprint. A rejected proposal changes nothing, and the state machine still decides
// whether the caller may see the result.
func (c *call) proposeFirst(command *trivetpb.Command, write request.KeyedWrite) ([]*trivetpb.Result, *trivetpb.Problem) {
	commands := []*trivetpb.Command{command}
	results, p := c.propose(commands)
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
	data, own := c.srv.node.Store(), command.Fingerprint
	for _, first := range data.CachedWrites(string(command.IdempotencyKey)) {
		print := first.Fingerprint[:]
		if taken() && !bytes.Equal(print, own) && write.Matches(print, ownerTokensAt(data, first.Revision)) {
			command.Fingerprint = print
			results, p = c.propose(commands)
		}
	}
	return results, p
}

// ownerTokensAt returns a function that looks up the token that a guard's partition had at a revision. That
// function returns 0 if the history no longer reaches back so far.
func ownerTokensAt(data *store.Store, revision uint64) func(*trivetpb.Guard) uint64 {
	return func(g *trivetpb.Guard) uint64 {
		view, err := data.View(revision)
		if err != nil {
			return 0
		}
		defer view.Close()
		return view.OwnerToken(string(g.Pool), int(g.Partition))
	}
}
