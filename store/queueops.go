package store

import (
	"cmp"
	"fmt"
	"math"
	"strconv"

	"trivet/trivetpb"
)

// Limits of queue operations. Apply enforces them, so they must never change.
const (
	// MaxReceiveJobs and MaxReceiveBytes limit the jobs and payloads of one receive.
	MaxReceiveJobs  = 100
	MaxReceiveBytes = 4 << 20
	// MaxDeadPerReceive is the maximum number of jobs that one receive marks dead.
	MaxDeadPerReceive = 256
	// DefaultVisibilityMS is the visibility timeout of a receive that names none.
	DefaultVisibilityMS = 30_000
)

// enqueue adds a job. Its ID is the commit revision and a sequence number, so IDs are in commit order.
func (a *applier) enqueue(op *trivetpb.EnqueueOp, result *trivetpb.Result) *trivetpb.Problem {
	j := job{queue: keyString(op.Queue)}
	for j.id == "" || a.inUse(j) {
		if !a.budget.walk(1) {
			return a.budget.walkedTooFar()
		}
		j.id = fmt.Sprintf("%016x-%016x", a.revision+1, a.enqueued)
		a.enqueued++
	}
	result.Result = &trivetpb.Result_Job{Job: &trivetpb.JobResult{Id: []byte(j.id)}}
	if p := a.setPart(j, partData, owned(op.Value), 0); p != nil {
		return p
	}
	if op.DelayMs != 0 {
		return a.setPart(j, partDelayed, nil, a.grantTTL(op.DelayMs, true))
	}
	return a.setPart(j, partJob, nil, 0)
}

// inUse reports whether any key of the job exists.
func (a *applier) inUse(j job) bool {
	for part := range jobParts {
		if a.hasPart(j, part) {
			return true
		}
	}
	return false
}

// receive puts the ready jobs with the lowest IDs in flight.
func (a *applier) receive(op *trivetpb.ReceiveOp, result *trivetpb.Result) *trivetpb.Problem {
	received := &trivetpb.ReceiveResult{}
	result.Result = &trivetpb.Result_Receive{Receive: received}
	j := job{queue: keyString(op.Queue)}
	q, ok := a.queues.Get(j.queue)
	if !ok || op.Ordered && q.blocked() {
		return nil
	}
	bytes := 0
	for len(received.Jobs) < int(max(op.Limit, 1)) && received.Dead < MaxDeadPerReceive {
		if j.id, _, ok = q.ready.Min(); !ok {
			break
		}
		tries := a.deliveries(j)
		if op.MaxAttempts != 0 && tries >= uint64(op.MaxAttempts) {
			if p := cmp.Or(a.deleteParts(j, partJob), a.setPart(j, partDead, nil, 0)); p != nil {
				return p
			}
			received.Dead++
			continue
		}
		payload := a.jobChain(j, partData).Newest().Bytes()
		if bytes += len(payload); bytes > MaxReceiveBytes && len(received.Jobs) > 0 {
			break
		}
		lease := a.grantTTL(cmp.Or(op.VisibilityMs, DefaultVisibilityMS), false)
		receipt := fmt.Appendf(nil, "%013x", lease) // never issued twice
		if p := cmp.Or(a.setPart(j, partTaken, receipt, lease), a.setPart(j, partTries, strconv.AppendUint(nil, tries+1, 10), 0)); p != nil {
			return p
		}
		received.Jobs = append(received.Jobs, &trivetpb.Job{Id: []byte(j.id), Value: payload, Attempt: tries + 1, Receipt: receipt, Lease: lease})
	}
	return nil
}

// deliveries returns how often a job was received. A count that was overwritten with something else
// starts again.
func (a *applier) deliveries(j job) uint64 {
	if v := a.jobChain(j, partTries).Newest(); v.Live() {
		if n, ok := parseNumber(v.Bytes()); ok && n > 0 && n < math.MaxInt64 {
			return uint64(n)
		}
	}
	return 0
}

// changeJob executes a JobOp.
func (a *applier) changeJob(op *trivetpb.JobOp, result *trivetpb.Result) *trivetpb.Problem {
	result.Result = &trivetpb.Result_Job{Job: &trivetpb.JobResult{}}
	j := job{keyString(op.Queue), keyString(op.Id)}
	taken := a.jobChain(j, partTaken).Newest()
	if needsReceipt(op) && (!taken.Live() || string(taken.Bytes()) != string(op.Receipt)) {
		return problemf(trivetpb.Code_JOB_LOST, "the receipt is not current: the job was acknowledged, released or deleted, or its visibility timeout expired")
	}
	switch op.Action {
	case trivetpb.JobOp_NACK:
		if p := a.deleteParts(j, partTaken); p != nil || op.DelayMs == 0 {
			return p
		}
		return cmp.Or(a.deleteParts(j, partJob), a.setPart(j, partDelayed, nil, a.grantTTL(op.DelayMs, true)))
	case trivetpb.JobOp_EXTEND:
		if l, ok := a.leases.get(taken.Lease()); ok {
			return a.renewAtCommit(taken.Lease(), l)
		}
		return nil
	case trivetpb.JobOp_RETRY:
		if !a.hasPart(j, partData) || a.hasPart(j, partJob) {
			return problemf(trivetpb.Code_NOT_FOUND, "the queue has no dead or delayed job with this ID")
		}
		return cmp.Or(a.deleteParts(j, partTaken, partTries, partDelayed, partDead), a.setPart(j, partJob, nil, 0))
	}
	if !a.inUse(j) {
		return problemf(trivetpb.Code_NOT_FOUND, "the queue has no job with this ID")
	}
	return a.deleteParts(j, partData, partJob, partTaken, partTries, partDelayed, partDead)
}

func needsReceipt(op *trivetpb.JobOp) bool {
	return op.Action != trivetpb.JobOp_RETRY && op.Action != trivetpb.JobOp_DELETE
}

// endDelay makes the job ready whose delayed/ key was just deleted with its lease.
func (a *applier) endDelay(key string) {
	if j, part, ok := parseJobKey(key); ok && part == partDelayed && a.hasPart(j, partData) && !a.hasPart(j, partJob) {
		// This fails only if a client attached jobs/ID to the same lease, and so asked for its deletion.
		_ = a.setPart(j, partJob, nil, 0)
	}
}

func (a *applier) setPart(j job, part jobPart, value []byte, lease uint64) *trivetpb.Problem {
	key := keyString(j.appendKey(make([]byte, 0, len(j.queue)+len(j.id)+16), part))
	c := a.table.Find(key)
	if p := a.writable(key, c); p != nil {
		return p
	}
	a.write(key, c, value, lease)
	return nil
}

// deleteParts deletes those of the keys that exist.
func (a *applier) deleteParts(j job, parts ...jobPart) *trivetpb.Problem {
	for _, part := range parts {
		if c := a.jobChain(j, part); c.Newest().Live() {
			if p := a.writable(c.Key(), c); p != nil {
				return p
			}
			a.erase(c, c.Newest())
		}
	}
	return nil
}

func checkEnqueue(op *trivetpb.EnqueueOp, l bounds) *trivetpb.Problem {
	if len(op.Value) > l.MaxValueBytes {
		return tooLarge(l.MaxValueBytes, "the job has %d bytes; the maximum is %d", len(op.Value))
	}
	return cmp.Or(CheckQueueName(op.Queue), checkPeriod("delay", op.DelayMs))
}

func checkReceive(op *trivetpb.ReceiveOp, txns int) *trivetpb.Problem {
	switch {
	case txns > 0:
		return problemf(trivetpb.Code_BAD_REQUEST, "a transaction cannot receive jobs")
	case op.Limit > MaxReceiveJobs:
		return problemf(trivetpb.Code_BAD_REQUEST, "the limit is %d jobs; the maximum is %d", op.Limit, MaxReceiveJobs)
	}
	return cmp.Or(CheckQueueName(op.Queue), checkPeriod("visibility timeout", op.VisibilityMs))
}

func checkJob(op *trivetpb.JobOp) *trivetpb.Problem {
	switch {
	case len(op.Id) == 0 || len(op.Id) > MaxJobIDBytes:
		return problemf(trivetpb.Code_BAD_REQUEST, "a job ID must have 1 to %d bytes", MaxJobIDBytes)
	case needsReceipt(op) != (len(op.Receipt) > 0):
		return problemf(trivetpb.Code_BAD_REQUEST, "ack, nack and extend require the job's receipt; retry and delete take none")
	case op.DelayMs != 0 && op.Action != trivetpb.JobOp_NACK:
		return problemf(trivetpb.Code_BAD_REQUEST, "only enqueue and nack take a delay")
	}
	return cmp.Or(CheckQueueName(op.Queue), checkPeriod("delay", op.DelayMs))
}

// checkPeriod checks an optional duration that becomes a TTL.
func checkPeriod(what string, ms uint64) *trivetpb.Problem {
	if ms != 0 && checkTTL(ms, MaxTTLMS) != nil {
		return problemf(trivetpb.Code_BAD_REQUEST, "the %s is %d ms; it must be between 1s and 3650d", what, ms)
	}
	return nil
}
