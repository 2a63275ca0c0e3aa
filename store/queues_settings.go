package store

import (
	"strconv"
	"strings"

	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/ledger"
	"trivet/store/internal/levels"
)

// The settings of a queue are keys too. A setting with an invalid value has no effect.
//
//	queues/NAME/settings/paused             "true"
//	queues/NAME/settings/dead_retention_ms  a number
//
// If the queue has a retention, dead/ID is written with it as the TTL, and records it in the value. Background
// work rewrites the dead letters that record a different retention. So a change also applies to existing dead
// letters, and to those that released workers write directly.
const (
	settingPaused    = "paused"
	settingRetention = "dead_retention_ms"
	retainedPrefix   = "retention_ms="
)

// queueControlIn returns what in the operation needs levels.QueueControl; "" if nothing does.
func queueControlIn(op *trivetpb.Op) string {
	switch {
	case len(op.GetEnqueue().GetUnique()) > 0:
		return "unique jobs"
	case op.GetReceive().GetSkipSuspects():
		return "skip_suspects"
	case changesSetting(op.GetJob()):
		return "pauses and retention of queues"
	}
	return inBranches(op, queueControlIn)
}

func changesSetting(op *trivetpb.JobOp) bool { return op.GetAction() >= trivetpb.JobOp_PAUSE }

func checkSetting(op *trivetpb.JobOp) *trivetpb.Problem {
	if len(op.Id)+len(op.Receipt) > 0 || op.DelayMs != 0 || hasOutcome(op) {
		return trivetpb.Problemf(trivetpb.Code_BAD_REQUEST, "a setting of a queue takes no fields of a job")
	}
	if p := CheckQueueName(op.Queue); p != nil {
		return p
	}
	return checkPeriod("retention", op.RetentionMs, MinTTLMS)
}

// changeSetting executes a JobOp for which changesSetting is true.
func (a *applier) changeSetting(op *trivetpb.JobOp) *trivetpb.Problem {
	setting, value := job{cast.String(op.Queue), settingPaused}, ""
	switch op.Action {
	case trivetpb.JobOp_PAUSE:
		value = "true"
	case trivetpb.JobOp_RETAIN:
		if setting.id = settingRetention; op.RetentionMs != 0 {
			value = strconv.FormatUint(op.RetentionMs, 10)
		}
	}
	switch value {
	case "":
		return a.deleteParts(setting, partSettings)
	case cast.String(a.partValue(setting, partSettings)):
		return nil
	}
	return a.setPart(setting, partSettings, []byte(value), 0)
}

// relievesQueue reports whether the operation changes a setting of a queue that has jobs. Such an operation is
// exempt from the quotas, because it may be needed to empty a full store.
func (room *queueRoom) relievesQueue(op *trivetpb.Op) bool {
	if !changesSetting(op.GetJob()) {
		return false
	}
	q, ok := btrees.Of(&room.byName).Get(cast.String(op.GetJob().Queue))
	return ok && q.keys[partData] > 0
}

// parseRetention parses a retention in milliseconds. It returns 0 unless text is a valid TTL.
func parseRetention(text string) uint64 {
	ms, err := strconv.ParseUint(text, 10, 64)
	if err != nil || ledger.CheckTTL(ms, MaxTTLMS) != nil {
		return 0
	}
	return ms
}

// trackRetention updates the queue's derived state after a change of a setting or of dead/ID.
func (st *state) trackRetention(q *queue, j job, part jobPart) {
	if part == partSettings {
		q.paused = string(st.partValue(job{j.queue, settingPaused}, partSettings)) == "true"
		q.retentionMS = parseRetention(cast.String(st.partValue(job{j.queue, settingRetention}, partSettings)))
	} else if q.dead.remove(j.id); st.hasPart(j, partDead) {
		q.dead.add(st.retentionOf(j), j.id)
	}
	st.trackRetaining(j.queue, q)
}

// retentionOf returns the retention with which a dead job's dead/ID was written, or 0.
func (st *state) retentionOf(j job) (ms uint64) {
	v := st.jobChain(j, partDead).Newest()
	if text, ok := strings.CutPrefix(cast.String(v.Bytes()), retainedPrefix); ok && v.Lease() != 0 {
		return parseRetention(text)
	}
	return 0
}

func (st *state) trackRetaining(name string, q *queue) {
	if st.Settings.Level < levels.QueueControl || q.dead.without(q.retentionMS) == "" {
		st.queues.retaining.Remove(name)
	} else {
		st.queues.retaining.Add(name)
	}
}

// markDead writes dead/ID with the queue's retention.
func (a *applier) markDead(j job) *trivetpb.Problem {
	if q, ok := btrees.Of(&a.queues.byName).Get(j.queue); ok && q.retentionMS != 0 {
		return a.setPart(j, partDead, strconv.AppendUint([]byte(retainedPrefix), q.retentionMS, 10), a.grantTTL(q.retentionMS, false))
	}
	return a.setPart(j, partDead, nil, 0)
}

// applyRetentionsUntil is the background step that applies changed retentions.
func (a *applier) applyRetentionsUntil(work uint64) {
	for a.budget.work < work && a.queues.retaining.Len() > 0 {
		name := a.queues.retaining.KeyAt(0)
		q, _ := btrees.Of(&a.queues.byName).Get(name)
		_ = a.markDead(job{name, q.dead.without(q.retentionMS)}) // only a second write in one revision can fail
	}
	a.commitChanges()
}

// replaceOutdatedRetention is called for a lease that is due. If the lease implements an outdated retention of a dead
// letter that applyRetentionsUntil has not reached yet, it rewrites the dead letter with the current retention instead
// of letting it expire. It reports whether it did.
func (a *applier) replaceOutdatedRetention(l lease) bool {
	if a.queues.retaining.Len() == 0 || a.Settings.Level < levels.JobEnds || !l.own || l.run.keys.Len() != 1 {
		return false
	}
	key := l.run.keys.KeyAt(0)
	j, part, ok := parseJobKey(key)
	if !ok || part != partDead {
		return false
	}
	q, _ := btrees.Of(&a.queues.byName).Get(j.queue)
	if ms := a.retentionOf(j); ms == 0 || ms == q.retentionMS || a.markDead(j) != nil {
		return false
	}
	a.commitChanges()
	return true
}
