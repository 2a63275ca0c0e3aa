package client

import (
	"context"
	"errors"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
)

// A receive first claims jobs with a batched write, which is cheap for busy workers and survives a
// lost response. If the queue is empty, it waits in a long poll, which proposes nothing.
const (
	defaultVisibility = 30 * time.Second
	maxReceiveJobs    = 100
	// claimGrace is how long a claim may continue after it was canceled.
	claimGrace = time.Second

	// pollWait is the longest wait of one long poll, and pollGrace is the additional time allowed for its
	// response.
	pollWait  = 20 * time.Second
	pollGrace = 5 * time.Second
	// maxQueueWaiters is how many of a client's calls wait at the cluster for one queue. Others wait
	// for their turn.
	maxQueueWaiters = 8
	// Each long poll occupies a connection, so polls are limited to MaxConnsPerNode/pollConnShare. Further
	// waiters use watches, which share a connection.
	pollConnShare = 4
)

// ReceiveOption is an option for Receive, ReceiveBatch and Work: Visibility, MaxAttempts, Ordered, MaxWait or
// SkipSuspects. Work refuses the last two.
type ReceiveOption struct{ set func(*receiver) }

// Visibility sets how long a job stays in flight after its worker was last heard from. It is limited
// and rounded as in [WithTTL]. The default is 30 seconds.
func Visibility(d time.Duration) ReceiveOption {
	return ReceiveOption{func(r *receiver) { r.visibility = roundTTL(d) }}
}

// MaxAttempts marks jobs dead instead of delivering them more than n times. If n is 0, attempts are unlimited.
// The default is 25 in Work, and 0 elsewhere. See [Queue.DeadLetters].
func MaxAttempts(n int) ReceiveOption { return ReceiveOption{func(r *receiver) { r.maxAttempts = n }} }

// Ordered receives nothing while any job of the queue is in flight or delayed. If all workers use
// it, jobs are processed in commit order, even across crashes and retries.
func Ordered() ReceiveOption { return ReceiveOption{func(r *receiver) { r.ordered = true }} }

// SkipSuspects makes a receive skip the jobs for which [Job.Suspect] would be true. It has no effect with
// Ordered.
func SkipSuspects() ReceiveOption { return ReceiveOption{func(r *receiver) { r.skipSuspects = true }} }

// MaxWait makes a receive return [ErrNotFound] if no job becomes ready within d, which may be 0.
func MaxWait(d time.Duration) ReceiveOption { return ReceiveOption{func(r *receiver) { r.wait = d }} }

// Receive claims the next ready job, blocking until there is one or ctx is done. It keeps waiting through
// outages of the cluster. The client extends the job in the background until it is done or released. If the
// client is closed or its process exits first, the job is redelivered after the [Visibility] timeout.
//
// If the outcome of a claim is unknown, Receive returns [ErrUnknown] and releases the job in the background. A
// canceled Receive may take a second to release what it has claimed. Neither counts as an attempt. A job that
// arrives just as a wait is canceled or disconnected loses an attempt, and is redelivered after the timeout.
// Most workers should use [Queue.Work], which avoids that at shutdown.
func (q *Queue) Receive(ctx context.Context, opts ...ReceiveOption) (*Job, error) {
	jobs, err := q.ReceiveBatch(ctx, 1, opts...)
	if err != nil {
		return nil, err
	}
	return jobs[0], nil
}

// ReceiveBatch is like Receive, but claims up to limit jobs that are ready, at most 100 and 4 MiB.
// Each must be done or released separately.
func (q *Queue) ReceiveBatch(ctx context.Context, limit int, opts ...ReceiveOption) ([]*Job, error) {
	r := &receiver{q: q, op: "receive from queue " + quoteShort(q.name), limit: limit, visibility: defaultVisibility, wait: forever}
	for _, o := range opts {
		o.set(r)
	}
	return r.run(ctx)
}

// queues is a client's state for receiving.
type queues struct {
	// polls counts the long polls in flight.
	polls atomic.Int64

	mu     sync.Mutex
	byName map[string]*queueState
}

type queueState struct {
	// waiters is a semaphore of maxQueueWaiters.
	waiters chan struct{}
	// idle is set while the last receive found no job.
	idle atomic.Bool
}

func (qs *queues) of(name string) *queueState {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	s := qs.byName[name]
	if s == nil {
		s = &queueState{waiters: make(chan struct{}, maxQueueWaiters)}
		if qs.byName == nil {
			qs.byName = map[string]*queueState{}
		}
		qs.byName[name] = s
	}
	return s
}

// receiver holds the options and state of one call that receives jobs, such as Receive or Work.
type receiver struct {
	q                     *Queue
	op                    string
	limit, maxAttempts    int
	visibility, wait      time.Duration
	ordered, skipSuspects bool
	// revision is the store's revision at the last claim. watch reports the changes after it.
	revision uint64
}

func (r *receiver) check() *Error {
	switch {
	case r.limit < 1 || r.limit > maxReceiveJobs:
		return refusal(r.op, trivetpb.Code_BAD_REQUEST, "the limit must be between 1 and %d jobs", maxReceiveJobs)
	case r.maxAttempts < 0 || r.maxAttempts > math.MaxInt32:
		return refusal(r.op, trivetpb.Code_BAD_REQUEST, "MaxAttempts must be between 0 and %d", math.MaxInt32)
	case r.wait < 0:
		return refusal(r.op, trivetpb.Code_BAD_REQUEST, "the wait must not be negative")
	}
	return firstOf(checkDuration(r.op, "visibility timeout", r.visibility), r.q.check(r.op))
}

// run returns at least one job, or an error.
func (r *receiver) run(ctx context.Context) (jobs []*Job, err error) {
	if e := r.check(); e != nil {
		return nil, e
	}
	ctx, detach, err := r.q.c.attach(ctx)
	if err != nil {
		return nil, (&request{op: r.op}).contextError(err, &attemptLog{})
	}
	defer detach()
	// End the last poll before the context's deadline, so that no job is delivered to a caller that has already
	// returned.
	left := timeLeft(ctx)
	patience := left - min(left/10, 100*time.Millisecond)
	until := time.Now().Add(min(r.wait, patience, forever))
	if r.wait == 0 && r.q.state.idle.Load() {
		jobs, err = r.poll(ctx, 0)
	} else {
		jobs, err = r.claim(ctx)
	}
	for round := 0; errors.Is(err, ErrUnavailable) && time.Now().Before(until) && r.q.c.retryPause(ctx, round, 0); round++ {
		jobs, err = r.claim(ctx)
	}
	if len(jobs) == 0 && err == nil && r.wait > 0 {
		jobs, err = r.await(ctx, until)
	}
	if len(jobs) > 0 || err != nil {
		return jobs, err
	}
	if r.wait > patience {
		<-ctx.Done()
	}
	if ctx.Err() != nil {
		return nil, (&request{op: r.op}).contextError(context.Cause(ctx), &attemptLog{})
	}
	return nil, (&request{op: r.op}).errorOfProblem(&trivetpb.Problem{Code: trivetpb.Code_KEY_NOT_FOUND, Detail: "no job is available"}, "")
}

// await waits for jobs. It returns none if until passes or ctx is done first.
func (r *receiver) await(ctx context.Context, until time.Time) (jobs []*Job, err error) {
	c := r.q.c
	over := time.NewTimer(time.Until(until))
	defer over.Stop()
	select {
	case r.q.state.waiters <- struct{}{}:
		defer func() { <-r.q.state.waiters }()
	case <-over.C:
		return nil, nil
	case <-ctx.Done():
		return nil, nil
	}
	for failures := 0; ; {
		wait := min(time.Until(until), pollWait).Truncate(time.Millisecond)
		if wait <= 0 {
			return nil, err
		}
		jobs, err = r.awaitOnce(ctx, wait)
		switch {
		case len(jobs) > 0, ctx.Err() != nil:
			return jobs, err
		case err == nil:
			failures = 0
		case !errors.Is(err, ErrUnavailable):
			return nil, err
		case !c.retryPause(ctx, failures, 0):
			return nil, nil
		default:
			failures++
		}
	}
}

func (r *receiver) awaitOnce(ctx context.Context, wait time.Duration) ([]*Job, error) {
	c := r.q.c
	if c.queues.polls.Add(1) <= int64(c.cfg.MaxConnsPerNode/pollConnShare) {
		defer c.queues.polls.Add(-1)
		return r.poll(ctx, wait)
	}
	c.queues.polls.Add(-1)
	if err := r.watch(ctx, wait); err != nil {
		return nil, err
	}
	return r.claim(ctx)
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

// claim takes jobs without waiting. If ctx is canceled meanwhile, it still completes the claim and releases the
// jobs before returning, since the caller may close the client next.
func (r *receiver) claim(ctx context.Context) ([]*Job, error) {
	if ctx.Err() != nil {
		return nil, (&request{op: r.op}).contextError(context.Cause(ctx), &attemptLog{})
	}
	finishing, cancel := r.q.c.withGracePeriod(ctx, claimGrace)
	defer cancel()
	if deadline, ok := ctx.Deadline(); ok {
		finishing, cancel = context.WithDeadline(finishing, deadline)
		defer cancel()
	}
	jobs, err := r.claimOnce(finishing)
	if errors.Is(err, ErrSessionExpired) { // retry once: the first write after a restore fails this way
		jobs, err = r.claimOnce(finishing)
	}
	if err != nil || ctx.Err() != context.Canceled {
		return jobs, err
	}
	var releases sync.WaitGroup
	for _, job := range jobs {
		releases.Go(func() { _ = job.release(finishing, nack{refund: true}) })
	}
	releases.Wait()
	return nil, (&request{op: r.op}).contextError(context.Cause(ctx), &attemptLog{})
}

// withGracePeriod returns a context that has the values of parent, and ends d after parent does, or at once if the
// client is closed.
func (c *Client) withGracePeriod(parent context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(parent))
	detach := context.AfterFunc(c.ctx, func() { cancel(ErrClosed) })
	stop := context.AfterFunc(parent, func() {
		if sleep(ctx, d) {
			cancel(context.Cause(parent))
		}
	})
	return ctx, func() { stop(); detach(); cancel(nil) }
}

func (r *receiver) claimOnce(ctx context.Context) ([]*Job, error) {
	q, c := r.q, r.q.c
	op := q.op(opReceive, &trivetpb.Op{Op: &trivetpb.Op_Receive{Receive: &trivetpb.ReceiveOp{
		Queue: []byte(q.name), Limit: uint32(r.limit), VisibilityMs: uint64(r.visibility.Milliseconds()),
		MaxAttempts: uint32(r.maxAttempts), Ordered: r.ordered, SkipSuspects: r.skipSuspects,
	}}})
	for {
		sent := time.Now()
		res, err := c.write(ctx, receiveCall, r.op, op, &noParams)
		switch got := res.GetReceive(); {
		case errors.Is(err, ErrUnknown):
			q.releaseUnknown(err)
			return nil, err
		case err != nil:
			return nil, err
		case len(got.Jobs) > 0 || got.Dead == 0: // if the claim only dead-lettered jobs, try again: ready ones may follow
			r.revision = res.Revision
			if jobs, err := r.confirmed(ctx, sent, got.Jobs); len(jobs) > 0 || len(got.Jobs) == 0 || err != nil {
				return jobs, err
			}
		}
	}
}

// confirmed is like received, for the jobs of a claim that was sent at the given time. A late response may be
// the cached result of a claim that has since expired, so in that case it keeps only the jobs that can still be
// extended.
func (r *receiver) confirmed(ctx context.Context, sent time.Time, list []*trivetpb.Job) ([]*Job, error) {
	if time.Since(sent) < r.visibility/3 {
		return r.received(sent, list)
	}
	sent = time.Now()
	var extensions sync.WaitGroup
	for i, job := range list {
		extensions.Go(func() {
			if _, err := r.q.c.leaseKeepAlive(ctx, job.Lease, renewTimeout(r.visibility), r.q.c.credentials.keep()); err != nil {
				list[i] = nil
			}
		})
	}
	extensions.Wait()
	return r.received(sent, slices.DeleteFunc(list, func(job *trivetpb.Job) bool { return job == nil }))
}

// releaseUnknown releases, in the background, the jobs that a claim of unknown outcome has taken. If that
// fails, they are redelivered after the visibility timeout.
func (q *Queue) releaseUnknown(claim error) {
	_ = q.c.background(func() {
		ctx, cancel := context.WithTimeout(q.c.ctx, time.Minute)
		defer cancel()
		res, _ := q.c.Resolve(ctx, claim)
		for _, job := range res.received.GetJobs() {
			_ = q.nack(ctx, string(job.Id), string(job.Receipt), nack{refund: true}, &noParams)
		}
	})
}

// poll takes jobs with a request that waits at the member.
func (r *receiver) poll(ctx context.Context, wait time.Duration) ([]*Job, error) {
	// The poll is marked as idempotent: a retry costs a job at most one attempt, which is better than failing
	// the worker.
	req := &request{
		op: r.op, method: http.MethodPost, path: r.q.path() + "/receive", contentType: jsonType, write: true, idempotent: true,
		noTimeout: true, longPoll: true, nodeTimeout: wait + pollGrace, checkInterval: maxCheckPause,
	}
	body := apijson.Receive{Limit: r.limit, Visibility: new(apijson.Duration(r.visibility)), MaxAttempts: r.maxAttempts, Ordered: r.ordered, SkipSuspects: r.skipSuspects}
	until := time.Now().Add(wait)
	req.attemptFunc = func(ctx context.Context, n *node, timeout time.Duration) *Error {
		// A retry waits only for the remaining time.
		body.Wait = apijson.UnlessZero(apijson.Duration(max(time.Until(until).Round(time.Millisecond), 0)))
		req.setJSON(body)
		return r.q.c.exchange(ctx, n, req, min(timeLeft(ctx), timeout))
	}
	var jobs []*trivetpb.Job
	req.decode = func(a *response) (err error) {
		jobs, err = jobsOf(a)
		return err
	}
	if err := r.q.c.do(ctx, req); err != nil {
		err.(*Error).Outcome = NotApplied // the caller owns no job, and has nothing to resolve
		return nil, err
	}
	if len(jobs) > 0 {
		r.q.c.caches.wroteKeys(Prefix(r.q.prefix()), req.timeline, req.revision)
	}
	// A long poll does not reveal when the jobs were claimed, so count from now. The keeper's safety margin
	// covers the response's time in transit.
	return r.received(time.Now(), jobs)
}

func jobsOf(a *response) (jobs []*trivetpb.Job, _ error) {
	var doc struct {
		Jobs *[]struct {
			ID, Receipt, Value, Group string
			Suspect                   bool
			ID64, Value64             []byte
			Attempt, Lease            uint64
		}
	}
	if err := decodeJSON(a, &doc); err != nil {
		return nil, err
	}
	if doc.Jobs == nil {
		return nil, missing("jobs")
	}
	for _, j := range *doc.Jobs {
		if j.Receipt == "" || j.Lease == 0 {
			return nil, missing("receipt or lease")
		}
		jobs = append(jobs, &trivetpb.Job{
			Id: append(j.ID64, j.ID...), Value: append(j.Value64, j.Value...), Receipt: []byte(j.Receipt), Attempt: j.Attempt, Lease: j.Lease,
			Group: []byte(j.Group), Suspect: j.Suspect,
		})
	}
	return jobs, nil
}

func (r *receiver) received(sent time.Time, list []*trivetpb.Job) (jobs []*Job, _ error) {
	r.q.state.idle.Store(len(list) == 0)
	for _, p := range list {
		job, err := r.newJob(p, sent)
		if err != nil {
			return nil, err
		}
		jobs = append(jobs, job)
	}
	return jobs, nil
}
