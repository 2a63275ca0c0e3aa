package httpapi

import (
	"context"
	"math"
	"slices"
	"time"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/gate"
	"trivet/store"
	"trivet/trivetpb"
)

const maxReceiveWait = store.MaxReceiveWaitMS * time.Millisecond

// The indexes in receiveFields.
const (
	receiveLimit = iota
	receiveVisibility
	receiveWait
	receiveMaxAttempts
	receiveOrdered
	receiveSkipSuspects
)

var receiveFields = []string{
	receiveLimit: "limit", receiveVisibility: "visibility", receiveWait: "wait", receiveMaxAttempts: "max_attempts", receiveOrdered: "ordered",
	receiveSkipSuspects: "skip_suspects",
}

// receive serves POST /v1/queues/{queue}/receive. The request's timeout is in addition to its wait.
func (s *Server) receive(c *call) *trivetpb.Problem {
	if p := c.refuseIdentityAndGuards(); p != nil {
		return p
	}
	op, wait, p := decodeReceive(c.pathVariable("{queue}"), c.readJSON)
	if p != nil {
		return p
	}
	full := wait > 0 && !s.receiving.Take(c.name(), 1)
	if full {
		wait = 0 // a job that is ready needs no slot
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), wait+c.query.timeout)
	defer cancel()
	ctx, stop := c.untilIsolated(ctx)
	defer stop()
	waiting, stopWaiting := context.WithTimeout(ctx, wait)
	defer stopWaiting()
	if wait > 0 {
		defer s.receiving.Release(c.name(), 1)
		c.releaseSlot()
		c.releaseBody()
		go func() { // ends with the request
			select {
			case <-waiting.Done():
			case <-s.stopping:
			case <-s.node.Done():
			}
			stopWaiting()
		}()
	}
	result, p := s.gate.Receive(ctx, waiting, c.caller, op)
	c.setWriteDeadline(time.Now().Add(s.cfg.WriteTimeout)) // the earlier one did not allow for the wait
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
	doc := c.newDocument(jsonType)
	doc.writeReceived(c.shownRevision(), jobs)
	doc.end()
	return nil
}

// decodeReceive decodes a request for jobs.
func decodeReceive(queue string, body jsonBody) (op *trivetpb.ReceiveOp, wait time.Duration, p *trivetpb.Problem) {
	op = &trivetpb.ReceiveOp{Queue: []byte(queue)}
	var limit, maxAttempts, waitMS uint64
	_, p = body.decode(smallDocumentBytes, form{fields: receiveFields, read: func(d *decoder, place int) (err *strictjson.Error) {
		switch place {
		case receiveLimit:
			limit, err = d.Uint(store.MaxReceiveJobs)
		case receiveVisibility:
			op.VisibilityMs, err = d.duration(minTTL, maxTTL)
		case receiveWait:
			waitMS, err = d.duration(0, maxReceiveWait)
		case receiveMaxAttempts:
			maxAttempts, err = d.Uint(math.MaxUint32)
		case receiveOrdered:
			op.Ordered, err = d.Bool()
		case receiveSkipSuspects:
			op.SkipSuspects, err = d.Bool()
		}
		return err
	}})
	op.Limit, op.MaxAttempts = uint32(limit), uint32(maxAttempts)
	return op, time.Duration(waitMS) * time.Millisecond, p
}

// appendJobs appends the field jobs.
func (w *writer) appendJobs(jobs []*trivetpb.Job) {
	w.buf.b = append(w.buf.b, `"jobs":`...)
	w.appendEach(len(jobs), func(i int) {
		job := jobs[i]
		if !roomFor(w, slices.Concat(job.Id, job.Group, job.Receipt), job.Value, w.values) {
			return
		}
		b := strictjson.AppendBytes(append(w.buf.b, '{'), "id", job.Id)
		b = appendValue(append(b, ','), job.Value, w.values)
		b = appendNumber(b, `,"attempt":`, job.Attempt)
		b = appendLabel(b, "group", job.Group)
		if job.Suspect {
			b = append(b, `,"suspect":true`...)
		}
		b = strictjson.AppendBytes(append(b, ','), "receipt", job.Receipt)
		w.buf.b = append(appendNumber(b, `,"lease":`, job.Lease), '}')
	})
}

// writeReceived writes the jobs that a worker has received.
func (w *writer) writeReceived(revision uint64, jobs []*trivetpb.Job) {
	w.buf.b = append(appendNumber(w.buf.b, `{"revision":`, revision), ',')
	w.appendJobs(jobs)
	w.buf.b = append(w.buf.b, '}', '\n')
}
