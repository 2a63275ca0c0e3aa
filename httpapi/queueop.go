package httpapi

import (
	"trivet/httpapi/internal/strictjson"
	"trivet/store"
	"trivet/trivetpb"
)

var jobActions = map[string]trivetpb.JobOp_Action{
	"ack":        trivetpb.JobOp_ACK,
	"nack":       trivetpb.JobOp_NACK,
	"extend":     trivetpb.JobOp_EXTEND,
	"retry":      trivetpb.JobOp_RETRY,
	"delete_job": trivetpb.JobOp_DELETE,
}

// buildQueueOp returns an enqueue or one of jobActions, or says which field is missing.
func (v *opValues) buildQueueOp(seen strictjson.FieldSet) (*trivetpb.Op, string) {
	required := opForms[v.op] & strictjson.Fields(fieldQueue, fieldID, fieldReceipt)
	if missing := required &^ seen; missing != 0 {
		return nil, "field " + missing.First(opFields) + " is missing"
	}
	if action, ok := jobActions[v.op]; ok {
		job := &trivetpb.JobOp{Action: action, Queue: v.queue, Id: v.id, Receipt: v.receipt, DelayMs: v.delayMS, Dead: v.dead, Refund: v.refund}
		job.Error = v.failure[:min(len(v.failure), store.MaxJobErrorBytes)]
		return &trivetpb.Op{Op: &trivetpb.Op_Job{Job: job}}, ""
	}
	value, wrong := v.value(seen)
	enqueue := &trivetpb.EnqueueOp{Queue: v.queue, Value: value, DelayMs: v.delayMS, RunAtMs: v.runAtMS, Group: v.group, Unique: v.unique}
	return &trivetpb.Op{Op: &trivetpb.Op_Enqueue{Enqueue: enqueue}}, wrong
}

// queueWrite returns the handler for a kind of queue operation. The path names the queue and the job,
// and the body has the other fields that the operation takes in a transaction.
func queueWrite(kind string) handler {
	inPath := opForms[kind] & jobFields
	inBody := opForms[kind] &^ inPath &^ batchOnly
	return func(c *call) *trivetpb.Problem {
		v := opValues{op: kind, queue: []byte(c.pathVariable("{queue}")), id: []byte(c.pathVariable("{id}"))}
		maxBytes := smallDocumentBytes
		if inBody&(valueFields|strictjson.Fields(fieldError)) != 0 {
			maxBytes = c.srv.cfg.MaxDocumentBytes
		}
		f := form{fields: opFields, read: func(d *decoder, place int) *strictjson.Error { return d.decodeOpField(place, &v) }}
		seen, p := c.readForm(maxBytes, f.only(inBody, 0))
		if p != nil {
			return p
		}
		op, wrong := v.buildQueueOp(seen | inPath)
		if wrong != "" {
			return badRequest("%s", wrong)
		}
		return c.checkAndWriteOp(op)
	}
}

// queueSetting returns the handler that pauses or resumes a queue, or sets its retention.
func queueSetting(action trivetpb.JobOp_Action) handler {
	return func(c *call) *trivetpb.Problem {
		op := &trivetpb.JobOp{Action: action, Queue: []byte(c.pathVariable("{queue}"))}
		f := form{fields: []string{"dead"}, needed: strictjson.Fields(0), read: func(d *decoder, _ int) (err *strictjson.Error) {
			if op.RetentionMs, err = d.duration(0, maxTTL); op.RetentionMs != 0 {
				op.RetentionMs = max(op.RetentionMs, store.MinTTLMS)
			}
			return err
		}}
		if action != trivetpb.JobOp_RETAIN {
			f = f.only(0, 0)
		}
		if _, p := c.readForm(smallDocumentBytes, f); p != nil {
			return p
		}
		return c.checkAndWriteOp(&trivetpb.Op{Op: &trivetpb.Op_Job{Job: op}})
	}
}
