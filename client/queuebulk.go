package client

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"trivet/internal/trivetpb"
)

// bulkJobs is the maximum number of jobs per transaction of a bulk change. The transactions run one at a time,
// so other writes wait only briefly.
const bulkJobs = 128

// Purge deletes the queue's jobs in all states, and returns their number. Jobs that are enqueued meanwhile
// remain. It commits small batches, and calls progress, unless that is nil, with the job IDs of each batch.
// After an error, call Purge again to delete the remaining jobs.
func (q *Queue) Purge(ctx context.Context, progress func(ids []string)) (int, error) {
	// Delete newest first, so that deleting a job does not unblock the next job of its group.
	return q.changeAll(ctx, trivetpb.JobOp_DELETE, q.data(), progress, Reverse())
}

// DeleteDead is like [Queue.Purge], but deletes only the dead letters.
func (q *Queue) DeleteDead(ctx context.Context, progress func(ids []string)) (int, error) {
	return q.changeAll(ctx, trivetpb.JobOp_DELETE, q.dead(), progress)
}

// RetryDead retries each dead letter once, oldest first, in batches like [Queue.Purge].
func (q *Queue) RetryDead(ctx context.Context, progress func(ids []string)) (int, error) {
	return q.changeAll(ctx, trivetpb.JobOp_RETRY, q.dead(), progress)
}

// changeAll applies an action to the jobs that have a key under prefix when it begins.
func (q *Queue) changeAll(ctx context.Context, action trivetpb.JobOp_Action, prefix string, progress func([]string), order ...ListOption) (total int, _ error) {
	if e := q.check("queue " + quoteShort(q.name)); e != nil {
		return 0, e
	}
	var began uint64
	for after, limit := "", bulkJobs; ; {
		var ids, changed []string
		var revision uint64
		var items []Item
		for it, err := range q.c.List(ctx, Prefix(prefix), append(order, KeysOnly(), After(after), Limit(limit), RevisionTo(&revision))...) {
			if err != nil {
				return total, err
			}
			items = append(items, it)
		}
		if len(items) == 0 {
			return total, nil
		}
		began = cmp.Or(began, revision)
		txn, last := q.c.Txn(), items[len(items)-1].Key
		for _, it := range items {
			if it.CreateRevision > began {
				continue
			}
			id, still := strings.TrimPrefix(it.Key, prefix), q.c.Txn().If(CreateRevisionOf(it.Key).Equal(it.CreateRevision))
			if action == trivetpb.JobOp_RETRY {
				still.If(Exists(q.data() + id))
			}
			ids = append(ids, id)
			txn.Then(OpTxn(still.Then(q.jobOp(action, id, ""))))
		}
		if len(ids) == 0 {
			if after = last; len(items) < limit {
				return total, nil
			}
			continue
		}
		r, err := txn.Commit(ctx)
		if errors.Is(err, ErrTooLarge) && limit > 1 { // the member's limit is lower than the default
			limit /= 2
			continue
		} else if err != nil {
			return total, err
		}
		for i, id := range ids {
			if r.Results[i].Txn.Succeeded {
				changed = append(changed, id)
			}
		}
		after, total = last, total+len(changed)
		if progress != nil {
			progress(changed)
		}
	}
}
