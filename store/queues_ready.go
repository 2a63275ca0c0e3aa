package store

import (
	"trivet/internal/trivetpb"
	"trivet/store/internal/btrees"
)

// readyJobs orders the ready jobs of a queue. The zero value is empty.
type readyJobs struct {
	// fresh maps the IDs of jobs without counted attempts to the revision of jobs/ID. retried holds all other
	// ready jobs.
	fresh   btrees.Map[string, uint64]
	retried btrees.Map[string, readyRetry]
	// byRevision sorts all ready jobs by revision. retries does the same for the jobs in retried, by class.
	byRevision rankedJobs
	retries    [retryClasses]rankedJobs
}

type readyRetry struct {
	revision uint64
	class    retryClass
}

// retryClass says how a job's last attempt ended. A later class is more likely to crash a worker.
type retryClass uint8

const (
	retryFailed retryClass = iota
	// retryFirstTimedOut means that the first attempt timed out. Such a job counts as a suspect only if the
	// maximum is two attempts.
	retryFirstTimedOut
	retrySuspect
	retryClasses
)

// skippedBy returns the first class that a receive ignores, or retryClasses if it ignores none.
func skippedBy(op *trivetpb.ReceiveOp) retryClass {
	switch {
	case !op.SkipSuspects || op.Ordered:
		return retryClasses
	case op.MaxAttempts == 2:
		return retryFirstTimedOut
	}
	return retrySuspect
}

func (r *readyJobs) len() int { return btrees.Of(&r.fresh).Len() + btrees.Of(&r.retried).Len() }

// lenFor returns the number of jobs that a receive considers.
func (r *readyJobs) lenFor(op *trivetpb.ReceiveOp) int {
	n := btrees.Of(&r.fresh).Len()
	for class := range skippedBy(op) {
		n += r.retries[class].len()
	}
	return n
}

func (r *readyJobs) addFresh(id string, revision uint64) {
	r.byRevision.add(revision, id)
	btrees.Of(&r.fresh).Set(id, revision)
}

func (r *readyJobs) addRetry(id string, revision uint64, class retryClass) {
	r.byRevision.add(revision, id)
	r.retries[class].add(revision, id)
	btrees.Of(&r.retried).Set(id, readyRetry{revision, class})
}

func (r *readyJobs) remove(id string) {
	if revision, ok := btrees.Of(&r.fresh).Delete(id); ok {
		r.byRevision.remove(revision, id)
	} else if retry, ok := btrees.Of(&r.retried).Delete(id); ok {
		r.byRevision.remove(retry.revision, id)
		r.retries[retry.class].remove(retry.revision, id)
	}
}

// next returns the ID of the job to deliver, or "" if there is none. Unless fair is set, it chooses the lowest
// ID. If fair is set, it chooses between the fresh job with the lowest ID and the oldest retry, and takes the
// one that became ready first. It then ignores retries whose class is at or above the skipped argument.
func (r *readyJobs) next(fair bool, skipped retryClass) string {
	id, revision, _ := btrees.Of(&r.fresh).Min()
	if fair && btrees.Of(&r.retried).Len() > 0 {
		for class := range skipped {
			if retry, ok := r.retries[class].min(); ok && (id == "" || retry.less(rankedJob[uint64]{revision, id})) {
				id, revision = retry.id, retry.rank
			}
		}
	} else if retry, _, ok := btrees.Of(&r.retried).Min(); ok && (id == "" || retry < id) {
		return retry
	}
	return id
}
