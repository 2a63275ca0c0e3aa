package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"trivet/internal/trivetpb"
)

// Job is a job received from a Queue. Every job must be ended with Done, OpDone or one
// of the Release methods; until then the client keeps it in flight. It is safe for concurrent use.
type Job struct {
	q           *Queue
	id, receipt string
	value       []byte
	attempt     int
	group       string
	// suspect is set if the job may have crashed its earlier workers.
	suspect bool
	// retrying is set by Work. Until it is canceled, Done and ReleaseAfter keep retrying through outages.
	retrying context.Context

	// keeper extends the job's visibility timeout. lost is canceled when the keeper stops, unless unhook was
	// called first, and when a watched job passes its local deadline.
	keeper *keeper
	lost   context.Context
	unhook func() bool
	// abandoned stops the extensions, so that the job expires. ended is set once the job is acknowledged or
	// released, or Work has finished with it. done is set only if the job is acknowledged.
	abandoned, ended, done atomic.Bool
	// watched is set once the worker calls Lost or Err, and by Work for a grouped or ordered job. The job then
	// counts as lost once its local deadline passes, since the worker may drop it without ending it.
	watched atomic.Bool
	// held continues the extensions even if the job is abandoned or counts as lost, so that its group stays
	// blocked. Work sets it while a handler runs.
	held atomic.Bool
	// over is canceled when ended is set.
	over    context.Context
	setOver context.CancelFunc

	mu sync.Mutex
	// unresolved is the error of a Done whose outcome is unknown.
	unresolved error
	// unresolvable is the error of a Done whose session expired before its outcome was known. A later
	// ErrJobLost may be the effect of that Done.
	unresolvable error
}

var errAbandoned = errors.New("the job is no longer extended")

// newJob starts extending a job that was claimed no earlier than sent.
func (r *receiver) newJob(p *trivetpb.Job, sent time.Time) (*Job, error) {
	c := r.q.c
	j := &Job{q: r.q, id: string(p.Id), receipt: string(p.Receipt), value: p.Value, attempt: int(p.Attempt)}
	j.group, j.suspect = string(p.Group), p.Suspect
	if j.value == nil {
		j.value = []byte{}
	}
	lease, credential := p.Lease, c.credentials.keep()
	j.keeper = &keeper{op: "keep alive " + describeLease(lease), lost: codeLeaseLost, ttl: r.visibility, renew: func(ctx context.Context, timeout time.Duration) error {
		if j.abandoned.Load() && !j.held.Load() {
			return errAbandoned
		}
		_, err := c.leaseKeepAlive(ctx, lease, timeout, credential)
		return err
	}}
	lost, lose := context.WithCancel(context.Background())
	j.keeper.outlastsDeadline = func() bool { return j.held.Load() || !j.watched.Load() && !j.abandoned.Load() }
	j.keeper.overdue = func() {
		if j.watched.Load() {
			lose()
		}
	}
	if err := j.keeper.start(c, context.Background(), sent); err != nil {
		return nil, err
	}
	j.over, j.setOver = context.WithCancel(context.Background())
	j.lost, j.unhook = lost, context.AfterFunc(j.keeper.life, lose)
	return j, nil
}

// ID returns the job's ID, as returned by Enqueue.
func (j *Job) ID() string { return j.id }

// Value returns the job's payload. The caller owns the slice.
func (j *Job) Value() []byte { return j.value }

// Attempt returns the number of times the job has been delivered, including this one. Deliveries that were
// released with [WithRefund] are not counted.
func (j *Job) Attempt() int { return j.attempt }

// Group returns the job's [Group], or "".
func (j *Job) Group() string { return j.group }

// Suspect reports whether the job may crash its process: its previous attempt timed out, and this is at least
// its third, or its last. A worker should run one suspect at a time, as [Queue.Work] does; see [SkipSuspects].
func (j *Job) Suspect() bool { return j.suspect }

// Receipt identifies this delivery. With it, another process can call [Queue.Ack], [Queue.Nack] or
// [Queue.Extend].
func (j *Job) Receipt() string { return j.receipt }

// Lost returns a channel that is closed when the client is closed, finds that the job was deleted, or fails to
// extend the job in time, so that another worker may own it. Err returns the reason. Ending the job does not
// close the channel.
//
// Unless Lost or Err is used, the client keeps trying to extend the job until the cluster refuses, so the job
// survives an outage, during which its visibility timeout does not run.
func (j *Job) Lost() <-chan struct{} {
	j.watched.Store(true)
	_ = j.keeper.err()
	return j.lost.Done()
}

// Err returns [ErrJobLost] or [ErrClosed] if the job is lost, and nil otherwise. It does not contact the
// cluster; only Done verifies ownership.
func (j *Job) Err() error {
	if j.ended.Load() && j.lost.Err() == nil {
		return nil
	}
	j.watched.Store(true)
	err := j.keeper.err()
	if j.lost.Err() != nil && (err == nil || err == context.Canceled) { // the job was held past its local deadline
		return j.lostError("job was not extended in time")
	}
	if !errors.Is(err, ErrLeaseLost) {
		return err
	}
	e := j.lostError("job was not extended in time, or was deleted")
	e.causes = []error{err}
	return e
}

// Done removes the job from the queue and atomically applies the given operations, such as storing a result, so
// that they take effect exactly once.
//
// If this worker no longer owns the job, Done writes nothing and returns [ErrJobLost]. If the cluster rejects
// an operation, the worker still owns the job and must end it in another way. If the cluster is unavailable or
// ctx is done, the client stops extending the job. Done may then be called again with the same operations, and
// first resolves an attempt that failed with [ErrUnknown]. Within [Queue.Work], Done performs these retries
// itself, and like [Lock.Unlock] it works even if ctx has ended.
//
// If an attempt's session expires and a retry does not find the job still in flight, that attempt may have been
// applied. Done then returns [ErrSessionExpired], which matches ErrUnknown and cannot be resolved.
func (j *Job) Done(ctx context.Context, ops ...Op) error {
	if j.retrying == nil {
		return withoutLostCause(j.acknowledge(ctx, ops))
	}
	return withoutLostCause(j.q.c.release(ctx, func(ctx context.Context) error { return j.acknowledge(ctx, ops) }))
}

// withoutLostCause keeps an unknown outcome from matching ErrJobLost, which tells the caller of Done or Release
// that nothing was written. An error matches the cause of its context, and Work cancels a handler with ErrJobLost.
func withoutLostCause(err error) error {
	e, ok := err.(*Error)
	if !ok || e.Outcome != Unknown {
		return err
	}
	stripped := *e
	stripped.causes = slices.DeleteFunc(slices.Clone(e.causes), func(cause error) bool { return errors.Is(cause, ErrJobLost) })
	return &stripped
}

// acknowledge is Done for a context that already includes any grace period.
func (j *Job) acknowledge(ctx context.Context, ops []Op) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.done.Load() {
		return nil
	}
	err := j.persist(ctx, func() error { return j.commit(ctx, ops) })
	if err != nil && j.unresolvable != nil {
		err = j.unresolvable
	}
	switch {
	case err == nil:
		j.finish()
	case ctx.Err() != nil, errors.Is(err, ErrUnavailable), errors.Is(err, ErrUnknown), errors.Is(err, ErrJobLost):
		j.abandoned.Store(true)
	}
	return err
}

// persist calls end. Within Work, it retries end while the cluster is unavailable or the outcome is unknown.
// The job's receipt keeps end from taking effect twice.
func (j *Job) persist(ctx context.Context, end func() error) error {
	for round := 0; ; round++ {
		err := end()
		if j.retrying == nil || j.retrying.Err() != nil || !errors.Is(err, ErrUnavailable) && !errors.Is(err, ErrUnknown) ||
			!j.q.c.retryPause(ctx, round, 0) {
			return err
		}
		if errors.Is(err, ErrSessionExpired) && j.unresolved != nil {
			j.unresolved, j.unresolvable = nil, err
		}
	}
}

func (j *Job) commit(ctx context.Context, ops []Op) (err error) {
	if j.unresolved != nil {
		r, err := j.q.c.Resolve(ctx, j.unresolved)
		if err != nil {
			return err
		}
		j.unresolved = nil
		if r.Applied && r.Txn.Succeeded {
			return nil
		}
	}
	_, err = j.q.c.Txn().Then(j.OpDone()).Then(ops...).Commit(ctx)
	if errors.Is(err, ErrUnknown) {
		j.unresolved = err
	} else if e, ok := err.(*Error); ok && cachedErrorCodes[e.Code] && e.Code != codeJobLost {
		j.unresolvable = nil // the acknowledgment precedes the rejected operation, so the job is still in flight
	}
	return err
}

// OpDone returns an operation that removes the job from the queue, for use in a [Txn] or with
// [Tx.Do]. The transaction fails with [ErrJobLost] if this worker no longer owns the job. If it does
// not commit the operation, the worker must still end the job, for example with Release.
func (j *Job) OpDone() Op {
	op := j.q.jobOp(trivetpb.JobOp_ACK, j.id, j.receipt)
	op.job = j
	return op
}

// endsJob reports whether either branch contains an operation on an existing job, such as an ack, a nack or a
// deletion.
func (t *Txn) endsJob() bool {
	ends := func(op Op) bool { return op.kind == opJob || op.txn != nil && op.txn.endsJob() }
	return slices.ContainsFunc(t.branch(true), ends) || slices.ContainsFunc(t.branch(false), ends)
}

// finishJobs stops extending the jobs that a committed transaction has acknowledged.
func (t *Txn) finishJobs(result *TxnResult) {
	ops := t.branch(result.Succeeded)
	for i := range min(len(ops), len(result.Results)) {
		if ops[i].job != nil {
			ops[i].job.finish()
		} else if inner := result.Results[i].Txn; inner != nil && ops[i].txn != nil {
			ops[i].txn.finishJobs(inner)
		}
	}
}

func (j *Job) finish() {
	j.done.Store(true)
	j.end()
}

func (j *Job) end() {
	j.unhook()
	j.ended.Store(true)
	j.setOver()
	j.keeper.end(context.Canceled)
}

// Release returns the job to the queue, where it is ready immediately. It returns [ErrJobLost] if
// this worker no longer owns the job. If Release fails for another reason, the job is redelivered
// after its visibility timeout. Like [Lock.Unlock], it works even if ctx has ended.
func (j *Job) Release(ctx context.Context) error { return j.ReleaseAfter(ctx, 0) }

// ReleaseAfter is like Release, but the job becomes ready only after a [Delay], which may be 0.
func (j *Job) ReleaseAfter(ctx context.Context, delay time.Duration, opts ...ReleaseOption) error {
	n := paramsOf(opts, ReleaseOption.toNack).nack
	n.delay = delay
	if e := n.check(j.q.jobName(j.id)); e != nil {
		return e
	}
	return withoutLostCause(j.q.c.release(ctx, func(ctx context.Context) error { return j.release(ctx, n) }))
}

// release is ReleaseAfter for a context that already includes a grace period.
func (j *Job) release(ctx context.Context, n nack) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.done.Load() {
		return j.lostError("job is already done")
	}
	j.abandoned.Store(true)
	var unknown *Error
	err := j.persist(ctx, func() error {
		err := j.q.nack(ctx, j.id, j.receipt, n, &noParams)
		if e, ok := err.(*Error); ok && unknown == nil && e.Outcome == Unknown {
			unknown = e
		}
		return err
	})
	switch {
	case err == nil:
		j.end()
	case unknown != nil && err != unknown:
		// The failure of a retry may be the effect of an earlier attempt. Each attempt is a separate write, so
		// resolving one of them would not give the call's outcome.
		e := *unknown
		e.ticket = nil
		return &e
	}
	return err
}

func (j *Job) lostError(why string) *Error {
	return &Error{op: j.q.jobName(j.id), Code: codeJobLost, Detail: why, Outcome: NotApplied}
}
