package store

import "github.com/tidwall/btree"

// readyJobs orders the ready jobs of a queue. The zero value is empty.
type readyJobs struct {
	// fresh and retried map IDs to the revision of jobs/ID, for jobs without and with counted attempts.
	fresh, retried btree.Map[string, uint64]
	// byRevision has all jobs, and retriesByRevision those of retried.
	byRevision, retriesByRevision *btree.BTreeG[readyJob]
}

type readyJob struct {
	revision uint64
	id       string
}

func (j readyJob) less(k readyJob) bool {
	return j.revision < k.revision || j.revision == k.revision && j.id < k.id
}

func (r *readyJobs) len() int { return r.fresh.Len() + r.retried.Len() }

func (r *readyJobs) add(id string, revision uint64, retried bool) {
	if r.byRevision == nil {
		r.byRevision = btree.NewBTreeGOptions(readyJob.less, btree.Options{NoLocks: true})
		r.retriesByRevision = btree.NewBTreeGOptions(readyJob.less, btree.Options{NoLocks: true})
	}
	r.byRevision.Set(readyJob{revision, id})
	if retried {
		r.retried.Set(id, revision)
		r.retriesByRevision.Set(readyJob{revision, id})
	} else {
		r.fresh.Set(id, revision)
	}
}

func (r *readyJobs) remove(id string) {
	revision, ok := r.fresh.Delete(id)
	if !ok {
		if revision, ok = r.retried.Delete(id); ok {
			r.retriesByRevision.Delete(readyJob{revision, id})
		}
	}
	if ok {
		r.byRevision.Delete(readyJob{revision, id})
	}
}

// oldest returns the job that has been ready for longest.
func (r *readyJobs) oldest() (readyJob, bool) {
	if r.byRevision == nil {
		return readyJob{}, false
	}
	return r.byRevision.Min()
}

// next returns the ID of the job to deliver, or "" if none is ready. That is the lowest ID, except that
// if fair is set, the oldest retry and the next first delivery go in the order in which they became ready.
func (r *readyJobs) next(fair bool) string {
	id, revision, _ := r.fresh.Min()
	if fair && r.retried.Len() > 0 {
		if retry, _ := r.retriesByRevision.Min(); id == "" || retry.less(readyJob{revision, id}) {
			return retry.id
		}
	} else if retry, _, ok := r.retried.Min(); ok && (id == "" || retry < id) {
		return retry
	}
	return id
}
