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

// decodeQueueOp decodes an enqueue or an action on a job. The path names the queue and the job, and the body
// has the other fields that the operation takes in a transaction. maxBytes applies if it may have a value or an error.
func decodeQueueOp(kind, queue, id string, maxBytes int, body jsonBody) (*trivetpb.Op, *trivetpb.Problem) {
	inPath := opForms[kind] & jobFields
	inBody := opForms[kind] &^ inPath &^ batchOnly
	if inBody&(valueFields|strictjson.Fields(fieldError)) == 0 {
		maxBytes = smallDocumentBytes
	}
	v := opValues{op: kind, queue: []byte(queue), id: []byte(id)}
	f := form{fields: opFields, read: func(d *decoder, place int) *strictjson.Error { return d.decodeOpField(place, &v) }}
	seen, p := body.decode(maxBytes, f.only(inBody, 0))
	if p != nil {
		return nil, p
	}
	op, wrong := v.buildQueueOp(seen | inPath)
	if wrong != "" {
		return nil, badRequest("%s", wrong)
	}
	return op, nil
}

// decodeQueueSetting decodes a request to pause or resume a queue, or to set its retention.
func decodeQueueSetting(action trivetpb.JobOp_Action, queue string, body jsonBody) (*trivetpb.Op, *trivetpb.Problem) {
	op := &trivetpb.JobOp{Action: action, Queue: []byte(queue)}
	f := form{fields: []string{"dead"}, needed: strictjson.Fields(0), read: func(d *decoder, _ int) (err *strictjson.Error) {
		if op.RetentionMs, err = d.duration(0, maxTTL); op.RetentionMs != 0 {
			op.RetentionMs = max(op.RetentionMs, store.MinTTLMS)
		}
		return err
	}}
	if action != trivetpb.JobOp_RETAIN {
		f = f.only(0, 0)
	}
	_, p := body.decode(smallDocumentBytes, f)
	return &trivetpb.Op{Op: &trivetpb.Op_Job{Job: op}}, p
}
