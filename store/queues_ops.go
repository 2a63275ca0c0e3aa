package store

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"strconv"
	"unicode/utf8"

	"trivet/internal/queuekey"
	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/keyindex"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

// Limits of queue operations. Apply enforces them, so they must never change.
const (
	// MaxReceiveJobs and MaxReceiveBytes limit the jobs and payloads of one receive.
	MaxReceiveJobs  = 100
	MaxReceiveBytes = 4 << 20
	// MaxDeadPerReceive is the maximum number of jobs that one receive marks dead.
	MaxDeadPerReceive = 256
	// defaultVisibilityMS is the visibility timeout of a receive that names none.
	defaultVisibilityMS = 30_000
	// MaxJobErrorBytes is the length to which the error of a nack is cut.
	MaxJobErrorBytes = 1024
)

const (
	// timedOut is the error of an attempt whose worker did not respond.
	timedOut = "the visibility timeout expired"
	// receiptFormat makes a receipt from the ID of its lease.
	receiptFormat = "%013x"
	// lastAttempt is a suffix that marks the receipt of a job's last attempt, if the job has a group or the
	// receive is ordered. A nack needs the mark, because only the receive knows the maximum number of attempts.
	lastAttempt = "z"
)

// enqueue adds a job. If an unstarted job has the same unique key, it returns that job's ID instead, or replaces it.
// A new ID consists of the commit revision and a sequence number, so IDs are in commit order.
func (a *applier) enqueue(op *trivetpb.EnqueueOp, result *trivetpb.Result) *trivetpb.Problem {
	j := job{queue: cast.String(op.Queue)}
	enqueued, unique := &trivetpb.JobResult{}, uniqueName{j.queue, cast.String(op.Unique)}
	result.Result = &trivetpb.Result_Job{Job: enqueued}
	if op.Replace {
		if p := a.deleteByUniqueKey(j.queue, unique.key, enqueued); p != nil {
			return p
		}
	} else if len(op.Unique) > 0 {
		if q, ok := btrees.Of(&a.queues.byName).Get(j.queue); ok {
			j.id = q.unique.unstarted.with(unique.key)
		}
		if j.id = cmp.Or(j.id, a.queues.planned.get(unique).unwritten); j.id != "" {
			enqueued.Id, enqueued.Merged = []byte(j.id), true
			return nil
		}
	}
	for j.id == "" || a.inUse(j) {
		if !a.budget.walk(1) {
			return a.budget.checkExhausted()
		}
		j.id = queuekey.NewID(a.revision+1, a.queues.enqueued)
		a.queues.enqueued++
	}
	if a.queues.planned.get(unique).left > 0 {
		// The transaction may write nothing and leave its revision to the next one, so use a sequence that no job reaches.
		enqueued.Id = []byte(queuekey.NewID(a.revision+1, 1<<63|a.queues.enqueued))
		a.queues.planned.withhold(unique, string(enqueued.Id))
		return nil
	}
	enqueued.Id = []byte(j.id)
	if p := a.setPart(j, partData, owned(op.Value), 0); p != nil {
		return p
	}
	if len(op.Group) > 0 {
		if p := a.setPart(j, partGroup, owned(op.Group), 0); p != nil {
			return p
		}
	}
	if len(op.Unique) > 0 {
		if p := a.setPart(j, partUnique, owned(op.Unique), 0); p != nil {
			return p
		}
	}
	switch {
	case op.DelayMs != 0:
		return a.setPart(j, partDelayed, nil, a.grantTTL(op.DelayMs, true))
	case op.RunAtMs > a.unixMS:
		return a.setPart(j, partDelayed, nil, a.grantUntil(op.RunAtMs, true))
	}
	return a.makeReady(j)
}

// inUse reports whether any key of the job exists.
func (a *applier) inUse(j job) bool {
	for part := range a.partsOfAJob() {
		if a.hasPart(j, part) {
			return true
		}
	}
	return false
}

// receive puts the next ready jobs in flight. A job that has used up op.MaxAttempts is marked dead instead.
func (a *applier) receive(op *trivetpb.ReceiveOp, result *trivetpb.Result) *trivetpb.Problem {
	received := &trivetpb.ReceiveResult{}
	result.Result = &trivetpb.Result_Receive{Receive: received}
	j := job{queue: cast.String(op.Queue)}
	q, ok := btrees.Of(&a.queues.byName).Get(j.queue)
	if !ok || q.available(op) == 0 {
		return nil
	}
	size, fair := 0, a.Settings.Level >= levels.Groups
	for len(received.Jobs) < int(max(op.Limit, 1)) && received.Dead < MaxDeadPerReceive {
		if j.id = q.ready.next(fair && !op.Ordered, skippedBy(op)); j.id == "" {
			break
		}
		tries := a.deliveries(j)
		if op.MaxAttempts != 0 && tries >= uint64(op.MaxAttempts) {
			if p := cmp.Or(a.deleteParts(j, partJob), a.markDead(j)); p != nil {
				return p
			}
			received.Dead++
			if group := a.groupOf(j); fair && len(group) > 0 {
				// The group's next job may be delivered by this receive. If it has earlier deliveries, it might
				// be marked dead too, which would write its jobs/ID twice in one revision, so it is left to
				// settleJobs.
				if next := q.groups.successor(cast.String(group)); a.deliveries(job{j.queue, next}) == 0 {
					a.advanceGroup(groupName{j.queue, cast.String(group)})
				}
			}
			continue
		}
		payload := a.jobChain(j, partData).Newest().Bytes()
		last := fair && tries+1 == uint64(op.MaxAttempts)
		alone := fair && tries > 1 || last && tries > 0 // a possible poison job is delivered alone, so that it cannot make a whole batch fail
		suspect := alone && a.timedOut(j)
		alone = suspect || alone && a.Settings.Level < levels.QueueControl
		if size += len(payload); (alone || size > MaxReceiveBytes) && len(received.Jobs) > 0 {
			break
		}
		lease := a.grantPerKeyLease(lease{ttlMS: cmp.Or(op.VisibilityMs, defaultVisibilityMS), urgent: true})
		receipt := fmt.Appendf(nil, receiptFormat, lease) // lease IDs are not reissued, so the receipt is unique
		if last && (op.Ordered || len(a.groupOf(j)) > 0) {
			receipt = append(receipt, lastAttempt...)
		}
		if p := cmp.Or(a.setPart(j, partTaken, receipt, lease), a.setPart(j, partTries, strconv.AppendUint(nil, tries+1, 10), 0)); p != nil {
			return p
		}
		delivery := &trivetpb.Job{Id: []byte(j.id), Value: payload, Attempt: tries + 1, Receipt: receipt, Lease: lease, Suspect: suspect}
		received.Jobs = append(received.Jobs, delivery)
		if fair && q.keys[partGroup] > 0 {
			delivery.Group = a.groupOf(j)
		}
		if alone {
			break
		}
	}
	return nil
}

// deliveries returns the number of a job's attempts, as counted in tries/ID. It returns 0 if that key is
// missing, or a client has overwritten it with an invalid count.
func (st *state) deliveries(j job) uint64 { return countIn(st.jobChain(j, partTries).Newest()) }

func countIn(v *keyindex.Version) uint64 {
	if v.Live() {
		if n, ok := parseNumber(v.Bytes()); ok && n > 0 && n < math.MaxInt64 {
			return uint64(n)
		}
	}
	return 0
}

// timedOut reports whether a job's recorded error says that the visibility timeout expired.
func (st *state) timedOut(j job) bool { return string(st.partValue(j, partError)) == timedOut }

// changeJob executes a JobOp.
func (a *applier) changeJob(op *trivetpb.JobOp, result *trivetpb.Result) *trivetpb.Problem {
	result.Result = &trivetpb.Result_Job{Job: &trivetpb.JobResult{}}
	if changesSetting(op) {
		return a.changeSetting(op)
	}
	if len(op.Unique) > 0 {
		return a.deleteByUniqueKey(cast.String(op.Queue), cast.String(op.Unique), result.GetJob())
	}
	j := job{cast.String(op.Queue), cast.String(op.Id)}
	taken := a.jobChain(j, partTaken).Newest()
	if needsReceipt(op) && (!taken.Live() || string(taken.Bytes()) != string(op.Receipt)) {
		if op.Action == trivetpb.JobOp_NACK && a.holdsFor(j, op.Receipt) {
			return a.deleteParts(j, partTaken)
		}
		return trivetpb.Problemf(trivetpb.Code_JOB_LOST, "the receipt is not current: the job was acknowledged, released or deleted, or its visibility timeout expired")
	}
	switch op.Action {
	case trivetpb.JobOp_NACK:
		if !a.canceled(j) {
			return a.nack(j, op)
		}
	case trivetpb.JobOp_EXTEND:
		if l, ok := a.leases.get(taken.Lease()); ok {
			return a.renewAtCommit(taken.Lease(), l)
		}
		return nil
	case trivetpb.JobOp_RETRY:
		return a.retry(j)
	case trivetpb.JobOp_DELETE:
		if !a.inUse(j) || a.holdsAfterDeletion(j) && !a.hasPart(j, partData) {
			return trivetpb.Problemf(trivetpb.Code_NOT_FOUND, "the queue has no job with this ID")
		}
		if a.Settings.Level >= levels.QueueControl && a.holdGroup(j) {
			return a.deleteParts(j, partData, partJob, partTries, partDelayed, partDead)
		}
	}
	return a.deleteJob(j)
}

// deleteJob deletes all keys of a job. Below levels.QueueControl, it leaves some to settleJobs.
func (a *applier) deleteJob(j job) *trivetpb.Problem {
	defer a.forgetDeletions(len(a.queues.unsettled.deletions))
	if q, ok := btrees.Of(&a.queues.byName).Get(j.queue); ok && a.Settings.Level >= levels.QueueControl {
		for part := partGroup; part < partSettings; part++ {
			if q.keys[part] > 0 {
				a.deleteOrLeaveStray(j, part)
			}
		}
	}
	return a.deleteParts(j, partData, partJob, partTaken, partTries, partDelayed, partDead)
}

// deleteOrLeaveStray is like deleteParts, but leaves a key that the command has written to deleteStrayKeys.
func (a *applier) deleteOrLeaveStray(j job, parts ...jobPart) {
	for _, part := range parts {
		if a.deleteParts(j, part) != nil && a.Settings.Level >= levels.JobEnds {
			c := a.jobChain(j, part)
			a.queues.strayKeys = append(a.queues.strayKeys, change{c, c.Newest()})
		}
	}
}

// deleteStrayKeys deletes the keys that deleteOrLeaveStray has left. The deletions get a revision of their own.
func (a *applier) deleteStrayKeys() {
	if len(a.queues.strayKeys) == 0 {
		return
	}
	a.begin()
	for _, stray := range a.queues.strayKeys {
		if a.keys.find(stray.chain.Key()).Newest() == stray.v { // neither undone nor changed since
			a.erase(stray.chain, stray.v)
		}
	}
	a.commitChanges()
}

// nack ends an attempt without finishing the job.
func (a *applier) nack(j job, op *trivetpb.JobOp) *trivetpb.Problem {
	last := fmt.Sprintf(receiptFormat+lastAttempt, a.jobChain(j, partTaken).Newest().Lease())
	p := a.deleteParts(j, partTaken)
	if op.Refund { // a count of 0 remains, so that the job holds its group during a delay
		p = cmp.Or(p, a.setPart(j, partTries, strconv.AppendUint(nil, max(a.deliveries(j), 1)-1, 10), 0))
	}
	if !op.Refund || len(op.Error) > 0 {
		p = cmp.Or(p, a.recordError(j, op.Error))
	}
	// Waiting for a retry that will not happen would block the group or an ordered queue.
	spent := a.Settings.Level >= levels.Groups && !op.Refund && string(op.Receipt) == last
	switch {
	case p != nil:
		return p
	case op.Dead, spent && op.DelayMs != 0:
		return cmp.Or(a.deleteParts(j, partJob), a.markDead(j))
	case op.DelayMs != 0:
		return cmp.Or(a.deleteParts(j, partJob), a.setPart(j, partDelayed, nil, a.grantTTL(op.DelayMs, true)))
	}
	return nil
}

// recordError stores text as a job's error, cut to MaxJobErrorBytes. It deletes the error instead if text is
// empty, the job has no payload, or there is no room. Below levels.Groups, it does nothing.
func (a *applier) recordError(j job, text []byte) *trivetpb.Problem {
	if a.Settings.Level < levels.Groups {
		return nil
	}
	text = bytes.ToValidUTF8(text[:min(len(text), MaxJobErrorBytes)], nil) // also copies the text
	if len(text) == 0 || !a.hasPart(j, partData) || !a.roomForError(j) {
		return a.deleteParts(j, partError)
	}
	return a.setPart(j, partError, text, 0)
}

// retry clears the attempts and the error of a dead or delayed job, and makes the job ready unless its group
// blocks it.
func (a *applier) retry(j job) *trivetpb.Problem {
	var member groupMember
	if q, ok := btrees.Of(&a.queues.byName).Get(j.queue); ok && a.Settings.Level >= levels.Groups {
		member, _ = btrees.Of(&q.groups.byID).Get(j.id)
	}
	if !a.hasPart(j, partData) || a.hasPart(j, partJob) || member.blocked || a.canceled(j) {
		return trivetpb.Problemf(trivetpb.Code_NOT_FOUND, "the queue has no dead or delayed job with this ID")
	}
	defer a.forgetDeletions(len(a.queues.unsettled.deletions))
	if !member.holds() && a.hasPart(j, partDelayed) {
		a.requeueInGroup(j)
	}
	return cmp.Or(a.deleteParts(j, partTaken, partTries, partDelayed, partDead), a.recordError(j, nil), a.resume(j, member.holds()))
}

// resume is makeReady for a job that may have held its group while it was delayed.
func (a *applier) resume(j job, held bool) *trivetpb.Problem {
	if held {
		return a.setPart(j, partJob, nil, 0)
	}
	return a.makeReady(j)
}

func hasOutcome(op *trivetpb.JobOp) bool {
	return len(op.GetError()) > 0 || op.GetDead() || op.GetRefund()
}

func needsReceipt(op *trivetpb.JobOp) bool {
	return op.Action != trivetpb.JobOp_RETRY && op.Action != trivetpb.JobOp_DELETE
}

// leasedKeyDeleted ends a job's delay if the key that was deleted with its lease is delayed/ID.
func (a *applier) leasedKeyDeleted(key string) {
	switch j, part, ok := parseJobKey(key); {
	case !ok || part != partDelayed:
	case a.Settings.Level < levels.OneVersion:
		a.endDelay(j)
	default:
		a.queues.unsettled.delays = append(a.queues.unsettled.delays, j)
	}
}

// endDelay makes a job ready, unless its group blocks it, after its delayed/ID was deleted with its lease.
func (a *applier) endDelay(j job) {
	if a.hasPart(j, partData) && !a.hasPart(j, partJob) {
		held := a.hasPart(j, partTries)
		if !held {
			a.requeueInGroup(j)
		}
		// This fails only if a client attached jobs/ID to a lease that has ended too.
		_ = a.resume(j, held)
	}
}

func (a *applier) setPart(j job, part jobPart, value []byte, lease uint64) *trivetpb.Problem {
	key := cast.String(j.appendKey(make([]byte, 0, len(j.queue)+len(j.id)+16), part))
	c := a.keys.find(key)
	if p := a.writable(key, c); p != nil {
		return p
	}
	a.write(key, c, value, lease)
	return nil
}

// deleteParts deletes the job's keys for the given parts, skipping those that do not exist.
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
	if len(op.Group) > maxGroupBytes || !utf8.Valid(op.Group) {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "a group must be UTF-8 text of at most %d bytes", maxGroupBytes)
	}
	if op.Replace && len(op.Unique) == 0 {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "replace requires a unique key, which names the job to replace")
	}
	return cmp.Or(checkUniqueKey(op.Unique), CheckQueueName(op.Queue), checkPeriod("delay", op.DelayMs, l.shortestTTL))
}

func checkUniqueKey(key []byte) *trivetpb.Problem {
	if len(key) > maxGroupBytes || !utf8.Valid(key) {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "a unique key must be UTF-8 text of at most %d bytes", maxGroupBytes)
	}
	return nil
}

func checkReceive(op *trivetpb.ReceiveOp, txns int) *trivetpb.Problem {
	switch {
	case txns > 0:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "a transaction cannot receive jobs")
	case op.Limit > MaxReceiveJobs:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the limit is %d jobs; the maximum is %d", op.Limit, MaxReceiveJobs)
	}
	return cmp.Or(CheckQueueName(op.Queue), checkPeriod("visibility timeout", op.VisibilityMs, MinTTLMS))
}

func checkJob(op *trivetpb.JobOp, l bounds) *trivetpb.Problem {
	switch {
	case op.RetentionMs != 0 && op.Action != trivetpb.JobOp_RETAIN:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "only the action RETAIN takes a retention")
	case len(op.Unique) > 0 && (op.Action != trivetpb.JobOp_DELETE || len(op.Id) > 0):
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "only the deletion of a job takes a unique key, instead of an ID")
	case changesSetting(op):
		return checkSetting(op)
	case len(op.Id)+len(op.Unique) == 0 || len(op.Id) > maxJobIDBytes:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "a job ID must have 1 to %d bytes", maxJobIDBytes)
	case needsReceipt(op) != (len(op.Receipt) > 0):
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "ack, nack and extend require the job's receipt; retry and delete take none")
	case op.DelayMs != 0 && op.Action != trivetpb.JobOp_NACK:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "only enqueue and nack take a delay")
	case hasOutcome(op) && op.Action != trivetpb.JobOp_NACK:
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "only nack takes error, dead or refund")
	case op.Dead && (op.Refund || op.DelayMs != 0):
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "dead cannot be used with refund or delay")
	case len(op.Error) > DefaultMaxValueBytes:
		return tooLarge(DefaultMaxValueBytes, "the error has %d bytes; the maximum is %d", len(op.Error))
	}
	return cmp.Or(checkUniqueKey(op.Unique), CheckQueueName(op.Queue), checkPeriod("delay", op.DelayMs, l.shortestTTL))
}

// checkPeriod checks an optional duration that becomes a TTL.
func checkPeriod(what string, ms, shortestMS uint64) *trivetpb.Problem {
	if ms != 0 && ledger.CheckTTLBetween(ms, shortestMS, MaxTTLMS) != nil {
		shortest := "1s"
		if shortestMS != MinTTLMS {
			shortest = fmt.Sprint(shortestMS, "ms")
		}
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "the %s is %d ms; it must be between %s and 3650d", what, ms, shortest)
	}
	return nil
}
