package raftnode

import (
	"context"
	"strconv"
	"time"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// replaceJobs replaces and cancels a job, and fails its attempts, until ctx is done. Each job's payload is the number of
// the step that enqueued it. Once a step has replaced or canceled the job, no earlier job may start an attempt.
func (r *search) replaceJobs(ctx context.Context) {
	rnd, queue, key := newRandom(int64(r.seed)), []byte("replaced"), []byte("u")
	call := func(op *trivetpb.Op) *trivetpb.Result { return r.callAnyone(rnd, wrapIn(new(trivetpb.Command), op)) }
	var running []*trivetpb.Job
	for step := 1; ctx.Err() == nil; step++ {
		time.Sleep(r.scaled(time.Duration(rnd.Intn(int(time.Second))))) // virtual
		if n := r.balanced(rnd); n == nil || n.store.Level() < store.MinLevel {
			continue
		}
		replace := wrapIn(new(trivetpb.Op), &trivetpb.EnqueueOp{Queue: queue, Value: []byte(strconv.Itoa(step)), Group: oneOf(rnd, nil, key), Unique: key, Replace: true})
		cancel := wrapIn(new(trivetpb.Op), &trivetpb.JobOp{Action: trivetpb.JobOp_DELETE, Queue: queue, Unique: key})
		both := wrapIn(new(trivetpb.Op), &trivetpb.TxnOp{Then: []*trivetpb.Op{replace, oneOf(rnd, replace, cancel)}})
		switch result := call(oneOf(rnd, replace, replace, both, cancel)); result.Problem.GetCode() {
		case trivetpb.Code_OK:
		case trivetpb.Code_DUPLICATE_KEY:
			r.violation("a transaction could not replace or cancel its own job: %v", result.Problem)
		default: // the job may be enqueued at any later time, so continue with another queue
			queue, running = strconv.AppendInt([]byte("replaced"), int64(step), 10), nil
			continue
		}
		for _, job := range running[:rnd.Intn(len(running)+1)] { // the others time out
			call(wrapIn(new(trivetpb.Op), &trivetpb.JobOp{Action: trivetpb.JobOp_NACK, Queue: queue, Id: job.Id, Receipt: job.Receipt, Refund: rnd.Intn(2) == 0}))
		}
		running = call(wrapIn(new(trivetpb.Op), &trivetpb.ReceiveOp{Queue: queue, Limit: 10, VisibilityMs: 1000})).GetReceive().GetJobs()
		for _, job := range running {
			if enqueued, _ := strconv.Atoi(string(job.Value)); enqueued < step {
				r.violation("attempt %d of the job of step %d started after step %d had replaced or canceled it", job.Attempt, enqueued, step)
			}
		}
	}
}
