package httpapi

import (
	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/trivetpb"
	"trivet/raftnode"
	"trivet/store"
)

// txn serves POST /v1/txn. A txn that only reads does not go through the log: it is served from one view, as
// fresh as requested, and its identity is ignored. With a guard it goes through the log, so that the guard is
// checked in the same step.
func (s *Server) txn(c *call) *trivetpb.Problem {
	if _, p := request.BodyType(c.r.Header, media.JSON); p != nil {
		return p
	}
	if p := request.NoPrecondition(c.r.Header); p != nil {
		return p
	}
	freshness, p := request.Freshness(&c.query)
	if p != nil {
		return p
	}
	body, p := c.readBody(s.cfg.MaxDocumentBytes, "the txn")
	if p != nil {
		return p
	}
	txn, guards, p := request.Txn(body)
	if p != nil {
		return p
	}
	if c.guards, p = request.MergeGuards(c.guards, guards); p != nil {
		return p
	}
	op := &trivetpb.Op{Op: &trivetpb.Op_Txn{Txn: txn}}
	if p := store.Check(op, s.limits); p != nil {
		return p
	}
	var result *trivetpb.Result
	if store.ReadOnly(op) && len(c.guards) == 0 {
		result, p = readTxn(c, op, freshness)
	} else if c.query.Has(request.ReadParams...) {
		return request.Invalid("consistency, max_staleness and min_revision require a read-only transaction without guards")
	} else {
		result, p = c.proposeOp(op)
	}
	if p != nil {
		return p
	}
	doc := c.newDocument(media.JSON)
	doc.Txn(txn, result)
	doc.end()
	return nil
}

func readTxn(c *call, op *trivetpb.Op, freshness raftnode.ReadOptions) (*trivetpb.Result, *trivetpb.Problem) {
	defer c.summarizeIfSlow(&trivetpb.BatchOp{Op: op})
	if p := c.mayDo(op); p != nil {
		return nil, p
	}
	v, p := c.viewFor(op, freshness, 0)
	if p != nil {
		return nil, p
	}
	defer v.Close()
	if p := c.mayDo(op); p != nil {
		return nil, p
	}
	if p := c.reserveResults(v.ResultMemory(op)); p != nil {
		return nil, p
	}
	result := v.DoInSteps(op, c.proceed)
	return result, result.Problem
}
