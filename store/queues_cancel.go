package store

import (
	"trivet/internal/queuekey"
	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
	"trivet/store/internal/cast"
	"trivet/store/internal/levels"
)

// From levels.Cancel, the replacement or deletion of a unique key also cancels the jobs in flight that have it. A
// canceled job may finish its attempt, and is deleted when that attempt ends in any way.
//
// Canceling deletes jobs/ID, which is what returns a job to its queue. The mark therefore needs no space in a full
// store, and travels with the keys through snapshots and exports. Once taken/ID is gone too, the job has no state,
// and settleDeletion deletes it.

// canceled reports whether a job is in flight, and must not start another attempt. A job that was deleted in flight has
// the same keys once a client has put its payload back, but may be retried.
func (st *state) canceled(j job) bool {
	has := func(part jobPart) bool { return st.hasPart(j, part) }
	return st.Settings.Level >= levels.Cancel && queuekey.Canceled(has) && !st.holdsAfterDeletion(j)
}

// cancelRunning cancels the jobs in flight that have a unique key.
func (a *applier) cancelRunning(q *queue, name uniqueName) *trivetpb.Problem {
	for a.Settings.Level >= levels.Cancel {
		j := job{name.queue, q.unique.running.with(name.key)}
		if j.id == "" {
			break
		}
		if !a.budget.walk(keyWork) {
			return a.budget.checkExhausted()
		}
		if p := a.deleteParts(j, partJob, partDelayed); p != nil {
			return p
		}
	}
	return nil
}

// uniqueName is a unique key of a queue.
type uniqueName struct{ queue, key string }

// deletedUniqueKey returns the unique key whose jobs an operation replaces or deletes. ok is false if there is none.
func deletedUniqueKey(op *trivetpb.Op) (name uniqueName, ok bool) {
	if e := op.GetEnqueue(); e.GetReplace() {
		return uniqueName{cast.String(e.Queue), cast.String(e.Unique)}, true
	}
	return uniqueName{cast.String(op.GetJob().GetQueue()), cast.String(op.GetJob().GetUnique())}, len(op.GetJob().GetUnique()) > 0
}

// plannedDeletions holds the unique keys that the current transaction replaces or deletes. A key changes only once
// in a revision, so a job that the transaction would first enqueue and then delete is never written. The results
// are the same as if it had been. It is empty outside a transaction, and below levels.Cancel.
type plannedDeletions struct {
	byName btrees.Map[string, plannedDeletion]
}

type plannedDeletion struct {
	// left counts the deletions that are still to come.
	left int
	// unwritten is the ID of the job that the next of them deletes, or "".
	unwritten string
}

// beginTxn plans the deletions of a transaction whose comparisons have the outcomes in path. endTxn must follow.
func (room *queueRoom) beginTxn(txn *trivetpb.TxnOp, path []bool) { room.planned.plan(txn, path) }

func (room *queueRoom) endTxn() { room.planned = plannedDeletions{} }

func (d *plannedDeletions) get(name uniqueName) (planned plannedDeletion) {
	if btrees.Of(&d.byName).Len() > 0 {
		planned, _ = btrees.Of(&d.byName).Get(name.queue + "/" + name.key)
	}
	return planned
}

func (d *plannedDeletions) set(name uniqueName, planned plannedDeletion) {
	btrees.Of(&d.byName).Set(name.queue+"/"+name.key, planned) // the name of a queue has no slash
}

// plan adds the deletions of the branches that path selects, and returns the rest of the path.
func (d *plannedDeletions) plan(txn *trivetpb.TxnOp, path []bool) []bool {
	ops := txn.Else
	if next(&path) {
		ops = txn.Then
	}
	for _, op := range ops {
		if inner := op.GetTxn(); inner != nil {
			path = d.plan(inner, path)
		} else if name, ok := deletedUniqueKey(op); ok {
			d.set(name, plannedDeletion{left: d.get(name).left + 1})
		}
	}
	return path
}

// withhold records a new job that a later operation deletes.
func (d *plannedDeletions) withhold(name uniqueName, id string) {
	d.set(name, plannedDeletion{d.get(name).left, id})
}

// execute records that a deletion is running, and reports whether it deletes a withheld job.
func (d *plannedDeletions) execute(name uniqueName) bool {
	planned := d.get(name)
	if planned.left > 0 {
		d.set(name, plannedDeletion{left: planned.left - 1})
	}
	return planned.unwritten != ""
}
