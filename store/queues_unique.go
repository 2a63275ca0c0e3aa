package store

import (
	"trivet/internal/queuekey"
	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/levels"
)

// A job with a unique key can be replaced or deleted by that key while it waits: for its first attempt, or for a
// retry. A job in flight is canceled instead (queues_cancel.go), and a dead letter stays as the record of a failure.

// uniqueJobs indexes a queue's jobs by their unique key, except for dead letters. The zero value is empty.
type uniqueJobs struct {
	// unstarted holds the waiting jobs that have no counted attempts. An enqueue with the same key is merged with
	// such a job. retrying holds the other waiting jobs. The jobs in flight are in running or canceled.
	unstarted, retrying, running, canceled jobsByUniqueKey
}

// trackUnique updates q.unique after one of a job's keys has changed. has reports whether the job has a part.
func (st *state) trackUnique(q *queue, j job, has func(jobPart) bool) {
	u := &q.unique
	u.unstarted.remove(j.id)
	u.retrying.remove(j.id)
	u.running.remove(j.id)
	u.canceled.remove(j.id)
	switch key := nameIn(st.jobChain(j, partUnique).Newest()); {
	case len(key) == 0 || !has(partData) || has(partDead):
	case queuekey.Canceled(has):
		u.canceled.add(string(key), j.id)
	case has(partTaken):
		u.running.add(string(key), j.id)
	case st.deliveries(j) > 0:
		u.retrying.add(string(key), j.id)
	case has(partJob) || has(partDelayed) || len(st.groupOf(j)) > 0:
		u.unstarted.add(string(key), j.id)
	}
}

// deleteByUniqueKey deletes the waiting jobs that have a unique key, cancels those in flight, and records in
// result what it found.
func (a *applier) deleteByUniqueKey(queue, key string, result *trivetpb.JobResult) *trivetpb.Problem {
	name := uniqueName{queue, key}
	result.Deleted = a.queues.planned.execute(name)
	for {
		q, ok := btrees.Of(&a.queues.byName).Get(queue) // a queue ends with its last key
		if !ok {
			return nil
		}
		j := job{queue, q.unique.unstarted.with(key)}
		if j.id == "" {
			j.id = q.unique.retrying.with(key)
		}
		if j.id == "" {
			result.Running = q.unique.running.with(key) != "" || q.unique.canceled.with(key) != ""
			return a.cancelRunning(q, name)
		}
		if !a.budget.walk(keyWork) {
			return a.budget.checkExhausted()
		}
		if p := a.deleteWaiting(j); p != nil {
			return p
		}
		result.Deleted = true
	}
}

// deleteWaiting is deleteJob for a job that is not in flight, and that an earlier operation of the transaction may
// have nacked or retried.
func (a *applier) deleteWaiting(j job) *trivetpb.Problem {
	if a.Settings.Level < levels.Cancel {
		return a.deleteJob(j)
	}
	defer a.forgetDeletions(len(a.queues.unsettled.deletions))
	a.deleteOrLeaveStray(j, partGroup, partError, partUnique)
	p := a.deleteParts(j, partData)
	a.deleteOrLeaveStray(j, partJob, partTries, partDelayed)
	return p
}
