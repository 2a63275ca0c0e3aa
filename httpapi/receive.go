package httpapi

import (
	"context"
	"time"

	"trivet/httpapi/internal/media"
	"trivet/httpapi/internal/request"
	"trivet/internal/server/gate"
	"trivet/internal/trivetpb"
)

// receive serves POST /v1/queues/{queue}/receive. The request's timeout is in addition to its wait.
func (s *Server) receive(c *call) *trivetpb.Problem {
	if c.id.Key != "" {
		return request.Invalid("Idempotency-Key cannot be used with this call")
	}
	if p := c.refuseGuards(); p != nil {
		return p
	}
	op, wait, p := request.Receive(c.pathVariable("{queue}"), c.readJSON)
	if p != nil {
		return p
	}
	if c.id.Session != 0 {
		if wait > 0 { // a wait can take several commands
			return request.Invalid("Trivet-Session cannot be used with a receive that waits")
		}
		return c.checkAndWriteOp(&trivetpb.Op{Op: &trivetpb.Op_Receive{Receive: op}})
	}
	full := wait > 0 && !s.receiving.Take(c.name(), 1)
	if full {
		wait = 0 // no slot to wait in, but a job that is already ready can still be returned
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), wait+c.query.Timeout)
	defer cancel()
	ctx, stop := c.untilIsolated(ctx)
	defer stop()
	waiting, stopWaiting := context.WithTimeout(ctx, wait)
	defer stopWaiting()
	if wait > 0 {
		defer s.receiving.Release(c.name(), 1)
		c.releaseSlot()
		c.releaseBody()
		go func() { // this goroutine ends with the request
			select {
			case <-waiting.Done():
			case <-s.stopping:
			case <-s.node.Done():
			}
			stopWaiting()
		}()
	}
	result, p := s.gate.Receive(ctx, waiting, c.caller, op)
	c.setWriteDeadline(time.Now().Add(s.cfg.WriteTimeout)) // restart the write deadline, which the wait may have used up
	if p != nil {
		return p
	}
	if p := c.useResult(result); p != nil {
		return p
	}
	jobs := result.GetReceive().GetJobs()
	if len(jobs) == 0 && full {
		return c.overloaded(refusedQueueWaits, "too many requests are waiting for jobs on this member")
	}
	if len(jobs) == 0 && wait > 0 {
		// An empty list would invite the worker to poll this member again.
		if s.life.Err() != nil {
			return &trivetpb.Problem{Code: trivetpb.Code_DRAINING}
		}
		if p := s.nodeStopped(); p != nil {
			return p
		}
		if gate.Isolated(ctx) {
			return gate.ErrIsolated
		}
	}
	doc := c.newDocument(media.JSON)
	doc.Received(c.shownRevision(), jobs)
	doc.end()
	return nil
}
