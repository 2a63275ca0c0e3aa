package request

import (
	"math"
	"time"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
	"trivet/store"
)

var jobActions = map[string]trivetpb.JobOp_Action{
	"ack":        trivetpb.JobOp_ACK,
	"nack":       trivetpb.JobOp_NACK,
	"extend":     trivetpb.JobOp_EXTEND,
	"retry":      trivetpb.JobOp_RETRY,
	"delete_job": trivetpb.JobOp_DELETE,
}

// buildQueueOp returns an enqueue or one of jobActions, or an error text if fields are missing or conflict.
func (v *opValues) buildQueueOp(seen strictjson.FieldSet) (*trivetpb.Op, string) {
	required := opForms[v.op] & strictjson.Fields(fieldQueue, fieldID, fieldReceipt)
	if v.op == "delete_job" && seen.Has(fieldUnique) {
		required = strictjson.Fields(fieldQueue)
	}
	if missing := required &^ seen; missing != 0 {
		return nil, "field " + missing.First(opFields) + " is missing"
	}
	if action, ok := jobActions[v.op]; ok {
		job := &trivetpb.JobOp{Action: action, Queue: v.queue, Id: v.id, Unique: v.unique, Receipt: v.receipt, DelayMs: v.delayMS, Dead: v.dead, Refund: v.refund}
		job.Error = v.failure[:min(len(v.failure), store.MaxJobErrorBytes)]
		return &trivetpb.Op{Op: &trivetpb.Op_Job{Job: job}}, ""
	}
	if v.op == "receive" {
		return &trivetpb.Op{Op: &trivetpb.Op_Receive{Receive: &trivetpb.ReceiveOp{
			Queue: v.queue, Limit: v.ranged.GetLimit(), VisibilityMs: v.visibilityMS, MaxAttempts: uint32(v.maxAttempts), Ordered: v.ordered, SkipSuspects: v.skipSuspects,
		}}}, ""
	}
	value, wrong := v.value(seen)
	enqueue := &trivetpb.EnqueueOp{Queue: v.queue, Value: value, DelayMs: v.delayMS, RunAtMs: v.runAtMS, Group: v.group, Unique: v.unique, Replace: v.replace}
	return &trivetpb.Op{Op: &trivetpb.Op_Enqueue{Enqueue: enqueue}}, wrong
}

// QueueOp decodes an enqueue or an action on a job. The path names the queue and the job, and the body has the
// other fields that the operation takes in a transaction. The body is limited to maxBytes if the operation
// takes a value or an error text, and to SmallDocumentBytes otherwise.
func QueueOp(kind, queue, id string, maxBytes int, body Body) (*trivetpb.Op, *trivetpb.Problem) {
	inPath := opForms[kind] & jobFields
	inBody := opForms[kind] &^ inPath &^ batchOnly
	if inPath.Has(fieldID) {
		inBody &^= strictjson.Fields(fieldUnique)
	}
	if inBody&(valueFields|strictjson.Fields(fieldError)) == 0 {
		maxBytes = SmallDocumentBytes
	}
	v := opValues{op: kind, queue: []byte(queue), id: []byte(id)}
	f := form{fields: opFields, read: func(d *decoder, place int) *strictjson.Error { return d.decodeOpField(place, &v) }}
	seen, p := body.decode(maxBytes, f.only(inBody, 0))
	if p != nil {
		return nil, p
	}
	op, wrong := v.buildQueueOp(seen | inPath)
	if wrong != "" {
		return nil, Invalid("%s", wrong)
	}
	return op, nil
}

// QueueSetting decodes a request to pause or resume a queue, or to set its retention.
func QueueSetting(action trivetpb.JobOp_Action, queue string, body Body) (*trivetpb.Op, *trivetpb.Problem) {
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
	_, p := body.decode(SmallDocumentBytes, f)
	return &trivetpb.Op{Op: &trivetpb.Op_Job{Job: op}}, p
}

const maxReceiveWait = store.MaxReceiveWaitMS * time.Millisecond

// Receive decodes a request for jobs.
func Receive(queue string, body Body) (op *trivetpb.ReceiveOp, wait time.Duration, p *trivetpb.Problem) {
	var doc apijson.Receive
	v := body.unmarshal(SmallDocumentBytes, &doc)
	op = &trivetpb.ReceiveOp{
		Queue: []byte(queue), Limit: v.uint32("limit", doc.Limit, store.MaxReceiveJobs), VisibilityMs: v.duration("visibility", doc.Visibility, minTTL, maxTTL),
		MaxAttempts: v.uint32("max_attempts", doc.MaxAttempts, math.MaxUint32), Ordered: doc.Ordered, SkipSuspects: doc.SkipSuspects,
	}
	wait = time.Duration(v.duration("wait", doc.Wait, 0, maxReceiveWait)) * time.Millisecond
	return op, wait, v.problem
}
