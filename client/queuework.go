package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"trivet/internal/trivetpb"
)

const (
	maxConcurrency = 10_000
	// workPoll is the wait of a worker's long polls. It is short because shutdown lets a poll finish: canceling
	// it could lose a job that is in transit.
	workPoll = 2 * time.Second
	// suspectPoll replaces workPoll while a suspect job (Job.Suspect) runs, since the next suspect cannot be
	// received until the poll ends.
	suspectPoll = 200 * time.Millisecond
	// minIsolation is the lower bound of worker.isolation, the time for which a running suspect job excludes
	// other suspects.
	minIsolation = 15 * time.Second
	// workStall is how long a receive may take before the worker warns.
	workStall = workPoll + pollGrace
	// handlerExit is how long a canceled handler has to return. At shutdown, jobEnd is the additional time
	// allowed for committing its job's outcome.
	handlerExit = 3 * time.Second
	jobEnd      = 3 * time.Second
	// deniedFor is how long a worker waits for its token to be replaced.
	deniedFor = time.Minute
)

// WorkOption is an option for Work: Concurrency, JobTimeout, Backoff, ShutdownGrace, Visibility,
// MaxAttempts or Ordered.
type WorkOption interface{ toWork(*worker) }

type workOption func(*worker)

func (o workOption) toWork(w *worker)    { o(w) }
func (o ReceiveOption) toWork(w *worker) { o.set(&w.receiver) }

// Concurrency sets how many jobs Work runs at once, up to 10,000. The default is 1.
func Concurrency(n int) WorkOption { return workOption(func(w *worker) { w.concurrency = n }) }

// JobTimeout fails an attempt that takes longer than d. The default is 30 minutes, and 0 is unlimited.
func JobTimeout(d time.Duration) WorkOption { return workOption(func(w *worker) { w.timeout = d }) }

// Backoff sets the [Delay] after a job's first failure, and the limit up to which it doubles with each
// further one. Up to a quarter is added as jitter. The defaults are a second and an hour.
func Backoff(first, limit time.Duration) WorkOption {
	return workOption(func(w *worker) { w.firstBackoff, w.maxBackoff = first, limit })
}

// ShutdownGrace sets how long running jobs may continue after Work's context is done. The default is
// 20 seconds. Work may take six more seconds to cancel and release the rest.
func ShutdownGrace(d time.Duration) WorkOption { return workOption(func(w *worker) { w.grace = d }) }

// Permanent wraps a handler's error so that Work makes the job a dead letter without further attempts.
// It returns nil if err is nil.
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	return permanentError{err}
}

type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

// Work calls handle for each job until ctx is done. It outlasts outages and restores of the cluster.
//
// If handle returns nil before its context is canceled, the job is acknowledged. If it returns an error, panics
// or exceeds the [JobTimeout], the error is recorded and the job is retried after a [Backoff]. After
// [MaxAttempts], 25 by default, or a [Permanent] error, it becomes a dead letter. A handler may also end the job
// itself with [Job.Done], to commit writes exactly once, or because it has finished the job although its context
// was canceled. Failures and outages are logged to Config.Logger, or to [slog.Default] if that is nil.
//
// The handler's context is canceled at the timeout, at the end of the [ShutdownGrace], when the client is
// closed, or when the job is lost.
// A job with a [Group], or of an [Ordered] worker, counts as lost as soon as another worker could have it. A
// handler that does not return within three more seconds is left running, and no longer counts toward the
// [Concurrency]. Its job is released, except that a grouped or ordered job stays in flight until the handler
// returns or the shutdown ends. If such a job is deleted or expires, this worker still waits for the handler
// before it starts the group's next job. An attempt that a shutdown or an outage interrupts is not counted.
//
// Work runs one [Job.Suspect] at a time, and keeps its other slots busy. The next suspect waits at most for the
// visibility timeout or 15 seconds, whichever is longer. That limit doubles with each attempt of the running
// suspect after its third, and does not apply to its last.
//
// Work returns nil after the shutdown. It returns an error if the client is closed, if the cluster refuses its
// first receive, or if its token is denied for a minute.
func (q *Queue) Work(ctx context.Context, handle func(context.Context, *Job) error, opts ...WorkOption) error {
	w := &worker{
		q: q, op: "work on queue " + quoteShort(q.name), limit: 1, visibility: defaultVisibility, wait: forever, maxAttempts: 25,
		handle: handle, concurrency: 1, timeout: 30 * time.Minute, grace: 20 * time.Second, firstBackoff: time.Second, maxBackoff: time.Hour,
	}
	w.log = q.c.loggerOrDefault()
	for _, o := range opts {
		o.toWork(w)
	}
	if e := w.check(); e != nil {
		return e
	}
	if w.ordered {
		w.concurrency = 1
	}
	w.claimed, w.running = make(chan struct{}, w.concurrency), make(chan struct{}, w.concurrency)
	ctx, detach, err := q.c.attach(ctx)
	if err != nil {
		return (&request{op: w.op}).contextError(err, &attemptLog{})
	}
	defer detach()
	ctx, shutdown := context.WithCancel(ctx)
	var cancel context.CancelFunc
	w.handling, cancel = q.c.withGracePeriod(ctx, w.grace)
	defer cancel()
	w.ending, cancel = q.c.withGracePeriod(w.handling, handlerExit+jobEnd)
	defer cancel()
	defer w.jobs.Wait()
	defer shutdown()
	if err = w.receiveAll(ctx); errors.Is(err, ErrClosed) || err == nil && context.Cause(ctx) == ErrClosed {
		// A receive may notice the Close before ctx does. Its outcome is not that of Work.
		return (&request{op: w.op}).contextError(ErrClosed, &attemptLog{})
	}
	return err
}

// worker is one call of Work.
type worker struct {
	receiver
	handle                                   func(context.Context, *Job) error
	log                                      *slog.Logger
	concurrency                              int
	timeout, grace, firstBackoff, maxBackoff time.Duration

	// claimed and running are semaphores. A job holds a slot of claimed until its handler returns, and a slot
	// of running until its outcome is committed. The next job can thus be claimed in the same commit as the
	// ack, but starts only afterwards. A job that is blocked on its group, or whose handler ignores its
	// context, frees slots earlier (see process and attempt).
	claimed, running chan struct{}
	// full is set while receiveAll waits for a slot.
	full   atomic.Bool
	groups groupHolders
	// suspect is closed when the running suspect job has finished or its isolation time is over. It is nil if
	// no suspect is being isolated. receiveAll owns it.
	suspect <-chan struct{}
	// At shutdown, handling is canceled to stop the handlers, and ending later, to stop the acks and nacks.
	handling, ending context.Context
	jobs             sync.WaitGroup
}

func (w *worker) check() *Error {
	switch {
	case w.handle == nil:
		return refusal(w.op, trivetpb.Code_BAD_REQUEST, "the handler is nil")
	case w.wait != forever || w.skipSuspects:
		return refusal(w.op, trivetpb.Code_BAD_REQUEST, "MaxWait and SkipSuspects apply only to Receive and ReceiveBatch: omit them")
	case w.concurrency < 1 || w.concurrency > maxConcurrency:
		return refusal(w.op, trivetpb.Code_BAD_REQUEST, "the concurrency must be between 1 and %d", maxConcurrency)
	case w.timeout < 0 || w.grace < 0:
		return refusal(w.op, trivetpb.Code_BAD_REQUEST, "JobTimeout and ShutdownGrace must not be negative")
	case w.firstBackoff < 0 || w.maxBackoff < w.firstBackoff || w.maxBackoff > 365*24*time.Hour:
		return refusal(w.op, trivetpb.Code_BAD_REQUEST, "the backoff must be between 0 and its limit, which may be a year")
	}
	return firstOf(checkUnit(w.op, "job timeout", w.timeout), w.receiver.check())
}

// receiveAll claims jobs for all free slots, and starts them, until ctx is done.
func (w *worker) receiveAll(ctx context.Context) error {
	receiving, cancel := w.q.c.withGracePeriod(ctx, workPoll+claimGrace)
	defer cancel()
	idle, accepted, failures := false, false, 0
	var deniedSince time.Time
	for w.awaitSlots(ctx) {
		var jobs []*Job
		var err error
		// Warn from a timer, because a poll at a member without a leader waits instead of failing.
		stalled := time.AfterFunc(workStall, func() {
			w.log.Warn("trivet: the cluster is not responding; waiting for it", "queue", w.q.name)
		})
		switch {
		case w.runsSuspect():
			jobs, err = w.receiveOthers(receiving)
		case idle:
			jobs, err = w.await(receiving, time.Now().Add(workPoll))
		default:
			jobs, err = w.claimOnce(receiving)
		}
		if warned := !stalled.Stop() || failures > 0; warned && err == nil && ctx.Err() == nil {
			w.log.Info("trivet: receiving jobs again", "queue", w.q.name)
		}
		idle, accepted = len(jobs) == 0 && err == nil, accepted || err == nil
		if !errors.Is(err, ErrDenied) {
			deniedSince = time.Time{}
		} else if deniedSince.IsZero() {
			deniedSince = time.Now()
		}
		switch {
		case err == nil, ctx.Err() != nil:
			failures = 0
		case errors.Is(err, ErrClosed), !accepted && (errors.Is(err, ErrDenied) || errors.Is(err, ErrBadRequest)),
			!deniedSince.IsZero() && time.Since(deniedSince) >= deniedFor:
			return err
		default:
			w.log.Warn("trivet: receiving jobs failed; retrying", "error", err)
			w.q.c.retryPause(ctx, failures, 0)
			failures++
		}
		for _, job := range jobs {
			w.start(ctx, job)
		}
	}
	return nil
}

// awaitSlots waits for a free slot, and sets w.limit to the number of free slots, at most maxReceiveJobs. It
// returns false if ctx is done.
func (w *worker) awaitSlots(ctx context.Context) bool {
	w.full.Store(true)
	defer w.full.Store(false)
	select {
	case w.claimed <- struct{}{}:
		<-w.claimed // the slot stays free, because only this goroutine takes slots
	case <-ctx.Done():
	}
	w.limit = min(w.concurrency-len(w.claimed), maxReceiveJobs)
	return ctx.Err() == nil
}

// start runs a job in the background.
func (w *worker) start(ctx context.Context, job *Job) {
	w.claimed <- struct{}{}
	job.retrying = w.ending
	job.watched.Store(w.exclusive(job))
	finish := func() {}
	if job.suspect {
		isolated, cancel := context.WithTimeout(context.Background(), w.isolation(job))
		w.suspect, finish = isolated.Done(), cancel
	}
	w.jobs.Go(func() {
		defer finish()
		w.process(ctx, job)
	})
}

// isolation returns how long a running suspect job keeps other suspects from starting. It doubles with each
// attempt after the third, and is unlimited for the last, so that a job that crashes the process late in its
// run costs other jobs only a few attempts.
func (w *worker) isolation(job *Job) time.Duration {
	if w.maxAttempts > 0 && job.attempt >= w.maxAttempts {
		return forever
	}
	d := max(w.visibility, minIsolation)
	for range min(job.attempt-3, 32) {
		d = min(2*d, forever)
	}
	return d
}

// runsSuspect reports whether a suspect job, one that may crash the process, is running and still within its
// isolation time. A second suspect must not start then, because a crash would cost both of them an attempt.
func (w *worker) runsSuspect() bool {
	select {
	case <-w.suspect:
		w.suspect = nil
	default:
	}
	return w.suspect != nil
}

// receiveOthers receives jobs that are not suspects.
func (w *worker) receiveOthers(ctx context.Context) ([]*Job, error) {
	others := w.receiver
	others.skipSuspects = true
	return others.poll(ctx, suspectPoll)
}

// exclusive reports whether other jobs must not start before the job's handler has returned.
func (w *worker) exclusive(job *Job) bool { return w.ordered || job.group != "" }

// process runs a job and commits its outcome.
func (w *worker) process(ctx context.Context, job *Job) {
	freeClaimed, freeRunning := sync.OnceFunc(func() { <-w.claimed }), sync.OnceFunc(func() { <-w.running })
	if w.exclusive(job) {
		group := job.group
		if w.ordered {
			group = ""
		}
		defer w.groups.release(group, job)
		stuck := time.AfterFunc(handlerExit, freeClaimed) // free the slot during a long wait, so that other groups proceed
		w.groups.acquire(ctx, group, job)
		stuck.Stop()
	}
	w.running <- struct{}{}
	defer freeRunning()
	defer job.end()
	interrupted, err := w.attempt(ctx, job, func() { freeClaimed(); freeRunning() })
	if job.ended.Load() {
		if err != nil && !interrupted {
			w.log.Warn("trivet: a handler failed after ending its job", "queue", w.q.name, "job", job.id, "error", err)
		}
		freeClaimed()
		return
	}
	var n nack
	if err != nil {
		n = w.nackFor(job, err, interrupted)
	}
	if w.full.Swap(false) {
		w.q.c.batchers.writes.expect(2) // batch this job's outcome with the next claim
	}
	freeClaimed()
	if err == nil {
		err = job.acknowledge(w.ending, nil)
		if (errors.Is(err, ErrJobLost) || errors.Is(err, ErrSessionExpired)) && job.group != "" {
			_ = w.q.nack(w.ending, job.id, job.receipt, nack{refund: true}, &noParams) // a deleted job blocks its group until it is nacked
		}
	} else {
		err = job.release(w.ending, n)
	}
	if err != nil {
		w.log.Warn("trivet: a job's outcome was not confirmed, so it may run again", "queue", w.q.name, "job", job.id, "error", err)
	}
}

// errUnfinished is the outcome of a handler that returned nil after its context was canceled. It may have merely
// left its loop, so its job is not acknowledged.
var errUnfinished = errors.New("the handler returned without calling Done")

// attempt calls the handler, unless Work's context is done or the job is lost. interrupted is set if shutdown
// or the loss of the job cut the attempt short, so that err is not the job's fault. If the handler of a grouped
// or ordered job ignores its context, attempt calls freeSlots and keeps waiting for it.
func (w *worker) attempt(working context.Context, job *Job, freeSlots func()) (interrupted bool, err error) {
	if err := errors.Join(working.Err(), job.keeper.err(), job.lost.Err()); err != nil {
		return true, err
	}
	job.held.Store(w.exclusive(job))
	defer job.held.Store(false)
	held, lose := context.WithCancelCause(w.handling)
	defer lose(nil)
	defer context.AfterFunc(job.lost, func() { lose(ErrJobLost) })()
	ctx := held
	if w.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(held, w.timeout)
		defer cancel()
	}
	result := make(chan error, 1)
	go func() {
		err := errors.New("the handler called runtime.Goexit")
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
			}
			result <- err
		}()
		if err = w.handle(ctx, job); err == nil && ctx.Err() != nil && !job.ended.Load() {
			err = errUnfinished
		}
	}()
	select {
	case err = <-result:
	case <-ctx.Done():
		select {
		case err = <-result:
		case <-time.After(handlerExit):
			err = errors.New("the handler ignored its context")
			if w.exclusive(job) && w.handling.Err() == nil && !job.ended.Load() {
				w.log.Warn("trivet: a handler ignores its context; later jobs wait for it", "queue", w.q.name, "job", job.id, "group", job.group)
				freeSlots()
				select {
				case err = <-result:
				case <-w.handling.Done():
				}
			}
		}
	}
	if err != nil && ctx.Err() == context.DeadlineExceeded {
		return false, fmt.Errorf("timed out after %v: %w", w.timeout, err)
	}
	return held.Err() != nil, err
}

func (w *worker) nackFor(job *Job, err error, interrupted bool) nack {
	if interrupted {
		if err == errUnfinished {
			w.log.Warn("trivet: a canceled handler returned without calling Done, so its job is released", "queue", w.q.name, "job", job.id)
		}
		return nack{refund: true}
	}
	n := nack{reason: fmt.Sprint(err), dead: errors.As(err, new(permanentError)) || w.maxAttempts > 0 && job.attempt >= w.maxAttempts}
	log := w.log.With("queue", w.q.name, "job", job.id, "group", job.group, "attempt", job.attempt)
	if n.dead {
		log.Error("trivet: a job failed and becomes a dead letter", "error", err)
		return n
	}
	n.delay = w.firstBackoff
	for range min(job.attempt-1, 64) {
		n.delay = min(2*n.delay, w.maxBackoff)
	}
	n.delay += rand.N(n.delay/4 + 1)
	log.Warn("trivet: a job failed", "retry_in", n.delay.Round(time.Millisecond), "error", err)
	return n
}
