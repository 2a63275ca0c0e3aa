package store

import (
	"trivet/store/internal/btrees"
	"trivet/store/internal/levels"
)

// unsettledJobs lists the current revision's changes to queues that may require further writes, which
// settleJobs makes. The writes follow from the changed keys, not from the operations, so they are the same for
// an ack, an expired lease and a released worker's transaction. The lists are empty below levels.Groups.
type unsettledJobs struct {
	deletions []jobDeletion
	// delays lists the jobs whose delayed/ID was deleted with its lease. Each is also in deletions.
	delays []job
	// groups lists the groups that may have lost their holder, so that their next job must be made ready.
	groups []groupName
}

// jobDeletion records that one of a job's keys was deleted, or that a blocked job's group/ID was changed.
type jobDeletion struct {
	job
	part    jobPart
	expired bool
}

type groupName struct{ queue, group string }

func (u *unsettledJobs) reset() {
	u.deletions, u.delays, u.groups = u.deletions[:0], u.delays[:0], u.groups[:0]
}

// settleJobs makes the writes that follow from a.unsettled, as part of the current revision. It cannot fail: it
// leaves a key unchanged if the command has already written it.
func (a *applier) settleJobs() {
	if len(a.queues.unsettled.deletions)+len(a.queues.unsettled.groups) == 0 {
		return
	}
	for _, j := range a.queues.unsettled.delays {
		a.endDelay(j)
	}
	for _, d := range a.queues.unsettled.deletions {
		switch {
		case a.Settings.Level >= levels.QueueControl:
			a.settleDeletion(d)
		case d.part == partData:
			_ = a.deleteParts(d.job, partGroup)
			_ = a.deleteParts(d.job, partError)
		case !a.hasPart(d.job, partData):
		case d.part == partTaken:
			a.attemptEnded(d.job, d.expired)
		default:
			a.joinGroup(d.job)
		}
	}
	for _, g := range a.queues.unsettled.groups {
		a.advanceGroup(g)
	}
	a.queues.unsettled.reset()
}

// settleDeletion restores two invariants after a job's key was deleted: a job with a payload has a state, and a
// job without one has no other keys, except to hold its group (holdGroup).
//
// A client that deletes a job's payload, or the key that marks it as ready, delayed or dead, therefore deletes the
// job. Deleting taken/ID returns a job in flight to the queue, and deleting group/ID unblocks a blocked job.
func (a *applier) settleDeletion(d jobDeletion) {
	switch {
	case !a.hasPart(d.job, partData):
		if d.part == partData || d.part == partTaken {
			a.discard(d.job)
		}
	case a.hasState(d.job):
		if d.part == partTaken {
			a.attemptEnded(d.job, d.expired)
		}
	case d.part == partGroup, d.part != partJob && a.wasRequeuedInGroup(d.job):
		_ = a.makeReady(d.job)
	case a.deleteParts(d.job, partData) == nil:
		a.discard(d.job)
	}
}

// wasRequeuedInGroup reports whether the current revision has written a job's group/ID.
func (a *applier) wasRequeuedInGroup(j job) bool {
	v := a.jobChain(j, partGroup).Newest()
	return v.Live() && v.Mod > a.revision
}

// discard deletes the remaining keys of a job that has no payload.
func (a *applier) discard(j job) {
	holds := a.holdGroup(j)
	for part := partJob; part < partSettings; part++ {
		if !holds || part != partTaken && part != partGroup {
			_ = a.deleteParts(j, part)
		}
	}
}

// forgetDeletions drops the unsettled deletions after the first n, for an operation that leaves its job
// consistent.
func (a *applier) forgetDeletions(n int) {
	if a.Settings.Level >= levels.QueueControl {
		a.queues.unsettled.deletions = a.queues.unsettled.deletions[:n]
	}
}

// attemptEnded is called after an attempt that did not finish its job. The first retry keeps the job's place in
// the queue, so that a crashed worker does not put its jobs behind a backlog. Later retries go to the end of
// the queue. A refunded attempt is not counted, so a second attempt that is refunded keeps the job's place too.
func (a *applier) attemptEnded(j job, expired bool) {
	if expired {
		_ = a.recordError(j, []byte(timedOut))
	}
	if v := a.jobChain(j, partJob).Newest(); v.Live() && a.deliveries(j) > 1 {
		_ = a.setPart(j, partJob, nil, v.Lease())
	}
}

// advanceGroup makes a group's next job ready if no other holds it.
func (a *applier) advanceGroup(g groupName) {
	q, ok := btrees.Of(&a.queues.byName).Get(g.queue)
	for ok {
		j := job{g.queue, q.groups.successor(g.group)}
		if j.id == "" || a.setPart(j, partJob, nil, 0) == nil {
			return
		}
		// The client has deleted jobs/ID, which takes a job out of its queue, and so out of its group.
		ok = a.deleteParts(j, partGroup) == nil
	}
}
