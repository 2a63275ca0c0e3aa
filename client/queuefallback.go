package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"time"

	"trivet/internal/trivetpb"
)

// Below feature level 7, Take claims jobs with transactions and waits with a watch. All workers
// compete for the same jobs, so this is correct but does not scale.
const (
	// fallbackPeriod is how long Take goes without checking whether the cluster has been upgraded.
	fallbackPeriod = 10 * time.Second
	// fallbackCandidates is how many ready jobs a search considers.
	fallbackCandidates = 32
)

// unsupported reports whether a valid request failed because a member does not know the operation.
func unsupported(err error) bool {
	e, ok := err.(*Error)
	return ok && (e.Code == "upgrading" || e.Code == "bad_request")
}

// claimByTxn claims the oldest ready job. If another worker is faster, it tries others at random.
func (r *receiver) claimByTxn(ctx context.Context) ([]*Job, error) {
	for contended := false; ; contended = true {
		ids, err := r.search(ctx)
		if err != nil || len(ids) == 0 {
			return nil, err
		}
		q, id, receipt := r.q, ids[0], []byte(randomKey())
		if contended {
			id = ids[rand.N(len(ids))]
		}
		sent := time.Now()
		res, err := q.c.Txn().
			If(Exists(q.jobs()+id), Absent(q.taken()+id)).
			Then(OpPut(q.taken()+id, receipt, WithTTL(r.visibility)), OpGet(q.taken()+id), OpAdd(q.tries()+id, 1), OpGet(q.data()+id)).
			Commit(ctx)
		if errors.Is(err, ErrUnknown) {
			q.releaseUnknown(err, &Job{q: q, id: id, receipt: string(receipt), byTxn: true})
		}
		if err != nil {
			return nil, err
		}
		if got := res.Results; res.Succeeded {
			jobs, err := r.confirmed(ctx, sent, []*trivetpb.Job{{
				Id: []byte(id), Receipt: receipt, Lease: got[1].Get.Item.Lease, Attempt: uint64(got[2].Add.Value), Value: got[3].Get.Item.Value,
			}})
			if len(jobs) > 0 || err != nil {
				return jobs, err
			}
		}
	}
}

// search returns the IDs of the oldest ready jobs. Its two lists need not be consistent: the claim checks the
// job again, and a watch from the first list's revision reports any job that the search missed.
func (r *receiver) search(ctx context.Context) (ids []string, _ error) {
	q, taken := r.q, map[string]bool{}
	for it, err := range q.c.List(ctx, Prefix(q.taken()), KeysOnly(), RevisionTo(&r.revision)) {
		if err != nil {
			return nil, err
		}
		taken[strings.TrimPrefix(it.Key, q.taken())] = true
	}
	for it, err := range q.c.List(ctx, Prefix(q.jobs()), KeysOnly(), Limit(len(taken)+fallbackCandidates)) {
		if err != nil {
			return nil, err
		}
		if id := strings.TrimPrefix(it.Key, q.jobs()); !taken[id] {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// watch returns when a job may have become ready since the last claim, or after wait.
func (r *receiver) watch(ctx context.Context, wait time.Duration) error {
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	q := r.q
	// The range includes delayed/, jobs/ and taken/.
	for frame, err := range q.c.Watch(waiting, Between(q.prefix()+"delayed/", q.tries()), FromRevision(r.revision+1), WithResync()) {
		if waiting.Err() != nil || frame.Kind == FrameReset {
			return nil
		}
		if err != nil {
			return err
		}
		for _, e := range frame.Events {
			if (e.Type == EventPut) == strings.HasPrefix(e.Item.Key, q.jobs()) {
				return nil
			}
		}
	}
	return nil
}

// nack ends the current attempt. If the cluster is too old to support this nack, it edits the job's keys in a
// transaction instead.
func (j *Job) nack(ctx context.Context, n Nack) error {
	q := j.q
	if !j.byTxn {
		if err := q.NackWith(ctx, j.id, j.receipt, n); !unsupported(err) {
			return err
		}
	}
	ops := []Op{OpDelete(q.taken() + j.id)}
	if n.Delay > 0 {
		ops[0] = q.jobOp(trivetpb.JobOp_NACK, j.id, j.receipt, n.Delay)
	}
	switch {
	case n.Dead:
		ops = append(ops, OpDelete(q.jobs()+j.id), OpPut(q.dead()+j.id, nil))
	case n.Refund:
		ops = append(ops, OpAdd(q.tries()+j.id, -1))
	case n.Delay > 0:
		return q.Nack(ctx, j.id, j.receipt, n.Delay) // outside a transaction, a nack is exempt from the quota
	}
	return j.commitIfOwner(ctx, ops...)
}

// doneByTxn acknowledges the job atomically with ops.
func (j *Job) doneByTxn(ctx context.Context, ops []Op) error {
	q := j.q
	deletes := []Op{OpDelete(q.data() + j.id), OpDelete(q.jobs() + j.id), OpDelete(q.taken() + j.id), OpDelete(q.tries() + j.id)}
	return j.commitIfOwner(ctx, append(deletes, ops...)...)
}

func (j *Job) commitIfOwner(ctx context.Context, ops ...Op) error {
	r, err := j.q.c.Txn().If(ValueOf(j.q.taken() + j.id).Equal([]byte(j.receipt))).Then(ops...).Commit(ctx)
	if err == nil && !r.Succeeded {
		return j.lostError("job may have been taken by another worker")
	}
	return err
}
