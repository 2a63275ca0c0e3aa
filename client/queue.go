package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"trivet/trivetpb"
)

// A work queue is made of ordinary keys:
//
//	queues/NAME/data/ID    the job
//	queues/NAME/jobs/ID    says that there is one
//	queues/NAME/taken/ID   who does it; deleted when the work ends, and with the lease of a client that is gone
//	queues/NAME/tries/ID   how often it was taken
//
// Workers that wait watch jobs/ and taken/, and so do not each receive every job.
//
// An ID begins with a revision that the client had seen when it made the job, so the order of the IDs is that of the pushes. A
// job is taken by a Txn that only one client can win, and ends by one that needs the client's mark to be still there.
const queuesPrefix = "queues/"

// jobTTL is how long a job of a client that is gone stays taken.
const jobTTL = 10 * time.Second

// Queue is a FIFO job queue shared by any number of workers. Create one with [Client.Queue]. It is
// safe for concurrent use.
type Queue struct {
	c    *Client
	name string
	free *freeJobs
}

// Queue returns a handle for the named queue. The name must be 1 to 1,024 bytes long and contain no
// slash. Queue does not contact the cluster; the handle's methods report an invalid name. The
// client retains every handle that it returns.
//
// On a secured cluster, using the queue requires write permission for the prefix queues/NAME/.
func (c *Client) Queue(name string) *Queue {
	return &Queue{c, name, c.queues.of(name)}
}

// maxQueueName leaves room for the rest of the keys.
const maxQueueName = 1024

func (q *Queue) check(op string) *Error {
	if q.name == "" || len(q.name) > maxQueueName || strings.Contains(q.name, "/") {
		return refusal(op, trivetpb.Code_BAD_REQUEST, "queue name must have 1 to %d bytes and no slash", maxQueueName)
	}
	return nil
}

func (q *Queue) data() string  { return queuesPrefix + q.name + "/data/" }
func (q *Queue) jobs() string  { return queuesPrefix + q.name + "/jobs/" }
func (q *Queue) taken() string { return queuesPrefix + q.name + "/taken/" }
func (q *Queue) tries() string { return queuesPrefix + q.name + "/tries/" }

// Push appends a job and returns its ID. The job is ordered after all jobs whose Push has already
// returned, on any client. The size limit is that of a value. After [ErrUnknown], use
// [Client.Resolve] to find out whether the job was added.
func (q *Queue) Push(ctx context.Context, job []byte) (id string, err error) {
	if e := q.check("push to queue " + shown(q.name)); e != nil {
		return "", e
	}
	// The read tells the client the cluster's present revision.
	if _, err := q.c.Get(ctx, q.jobs()); err != nil && !errors.Is(err, ErrNotFound) {
		return "", err
	}
	id = q.newID()
	_, err = q.push(id, job).Commit(ctx)
	return id, err
}

// OpPush returns an operation that appends a job atomically with the rest of a transaction. The job
// is ordered after all jobs that this client has observed.
func (q *Queue) OpPush(job []byte) Op {
	if q.check("") != nil {
		return Op{} // which Commit refuses
	}
	return OpTxn(q.push(q.newID(), job))
}

func (q *Queue) push(id string, job []byte) *Txn {
	return q.c.Txn().Then(OpPut(q.data()+id, job), OpPut(q.jobs()+id, nil))
}

func (q *Queue) newID() string { return fmt.Sprintf("%016x-%016x", q.c.Revision(), rand.Uint64()) }

// Len returns the total number of jobs and how many of them are in progress.
func (q *Queue) Len(ctx context.Context) (jobs, taken uint64, err error) {
	if e := q.check("length of queue " + shown(q.name)); e != nil {
		return 0, 0, e
	}
	r, err := q.c.Txn().Then(OpCount(Prefix(q.jobs())), OpCount(Prefix(q.taken()))).Commit(ctx)
	if err != nil {
		return 0, 0, err
	}
	return r.Results[0].Range.Count, r.Results[1].Range.Count, nil
}

// Take claims the first available job, blocking until there is one or ctx is done. The client owns
// the job until Done or Release is called. If the client is closed or its process exits first, the
// job becomes available again after ten seconds.
//
// If the outcome of a claim is unknown, Take returns [ErrUnknown] and releases the job in the
// background.
func (q *Queue) Take(ctx context.Context) (*Job, error) { return q.take(ctx, true) }

// TryTake claims the first available job, or returns [ErrNotFound] if there is none.
func (q *Queue) TryTake(ctx context.Context) (*Job, error) { return q.take(ctx, false) }

func (q *Queue) take(ctx context.Context, wait bool) (*Job, error) {
	op := "take from queue " + shown(q.name)
	if e := q.check(op); e != nil {
		return nil, e
	}
	ctx, detach, err := q.c.attach(ctx)
	if err != nil {
		return nil, (&request{op: op}).contextError(err, &attemptLog{})
	}
	defer detach()
	for {
		id, err := q.free.next(ctx, q, wait)
		switch {
		case ctx.Err() != nil:
			if id != "" {
				q.free.putBack(id)
			}
			return nil, (&request{op: op}).contextError(context.Cause(ctx), &attemptLog{})
		case err != nil:
			return nil, err
		case id == "":
			return nil, (&request{op: op}).errorOfProblem(&trivetpb.Problem{Code: trivetpb.Code_KEY_NOT_FOUND, Detail: "no job is available"}, "")
		}
		if job, err := q.claim(ctx, id); job != nil || err != nil {
			return job, err
		}
	}
}

// claim takes the job with this ID. It returns nil if somebody else was first.
func (q *Queue) claim(ctx context.Context, id string) (*Job, error) {
	for {
		lease, err := q.c.queues.lease(ctx, q.c)
		if err != nil {
			q.free.putBack(id)
			return nil, err
		}
		j := &Job{q: q, id: id, mark: []byte(randomKey()), lease: lease}
		r, err := q.c.Txn().
			If(Exists(q.jobs()+id), Absent(q.taken()+id)).
			Then(OpPut(q.taken()+id, j.mark, WithLease(lease.Lease().ID)), OpAdd(q.tries()+id, 1), OpGet(q.data()+id)).
			Commit(ctx)
		switch {
		case errors.Is(err, ErrLeaseNotFound) && ctx.Err() == nil:
			q.c.queues.forget(lease)
			continue
		case errors.Is(err, ErrUnknown):
			_ = q.c.background(func() {
				defer q.free.putBack(id)
				ctx, cancel := context.WithTimeout(q.c.ctx, max(jobTTL, q.c.cfg.Timeout))
				defer cancel()
				if r, failed := q.c.Resolve(ctx, err); failed != nil || r.Applied {
					_ = j.release(ctx)
				}
			})
			return nil, err
		case err != nil:
			q.free.putBack(id)
			return nil, err
		case !r.Succeeded:
			q.free.lost(id)
			return nil, nil
		}
		q.free.unclaim(id)
		j.attempt, j.value = int(r.Results[1].Add.Value), r.Results[2].Get.Item.Value
		return j, nil
	}
}

// queues is what a Client remembers of its queues.
type queues struct {
	mu     sync.Mutex
	byName map[string]*freeJobs

	// leasing has a value while a lease is granted, or kept is used: the lease by which this Client has its jobs, nil before the
	// first.
	leasing chan struct{}
	kept    *KeptLease
}

func (qs *queues) of(name string) *freeJobs {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	f := qs.byName[name]
	if f == nil {
		f = &freeJobs{turn: make(chan struct{}, 1), claiming: map[string]bool{}}
		if qs.byName == nil {
			qs.byName, qs.leasing = map[string]*freeJobs{}, make(chan struct{}, 1)
		}
		qs.byName[name] = f
	}
	return f
}

// lease returns the lease by which this Client has its jobs. It is kept alive until the Client is closed.
func (qs *queues) lease(ctx context.Context, c *Client) (*KeptLease, error) {
	select {
	case qs.leasing <- struct{}{}:
		defer func() { <-qs.leasing }()
	case <-ctx.Done():
		return nil, (&request{op: "take a job"}).contextError(context.Cause(ctx), &attemptLog{})
	}
	if qs.kept != nil && qs.kept.Err() == nil {
		return qs.kept, nil
	}
	lease, err := c.LeaseGrant(ctx, jobTTL)
	if err != nil {
		return nil, err
	}
	kept, err := c.KeepAlive(context.WithoutCancel(ctx), lease.ID)
	if err != nil {
		return nil, err
	}
	qs.kept = kept
	return kept, nil
}

// forget makes the next job get another lease than this one, which has ended.
func (qs *queues) forget(lease *KeptLease) {
	qs.leasing <- struct{}{}
	defer func() { <-qs.leasing }()
	if qs.kept == lease {
		qs.kept = nil
	}
}

// Job is a job taken from a Queue. It is safe for concurrent use.
type Job struct {
	q       *Queue
	id      string
	value   []byte
	attempt int
	// mark is the value of the key that says who does the job; nobody else has it.
	mark  []byte
	lease *KeptLease

	mu sync.Mutex
	// ending is the error of a Done whose outcome is unknown, and then the reason to ask before the next one.
	ending error
	done   bool
}

// ID returns the job's ID, as returned by Push.
func (j *Job) ID() string { return j.id }

// Value returns the job's payload. The caller owns the slice.
func (j *Job) Value() []byte { return j.value }

// Attempt returns the number of times the job has been taken, including this one. Use it to detect
// jobs that repeatedly crash their workers.
func (j *Job) Attempt() int { return j.attempt }

// Lost returns a channel that is closed when the client is closed, or has been out of contact for
// so long that another worker may own the job. Err returns the reason. See [KeptLease.Done].
func (j *Job) Lost() <-chan struct{} { return j.lease.Done() }

// Err returns nil as long as the client believes that it owns the job. Only Done verifies ownership
// with the cluster.
func (j *Job) Err() error { return j.lease.Err() }

// Done removes the job from the queue and atomically applies the given operations, such as storing
// a result, so that they take effect exactly once.
//
// If another worker now owns the job, Done writes nothing and returns [ErrJobLost]. After
// [ErrUnknown], Done may be called again with the same operations, and first resolves the previous
// attempt. After any other error, this worker still owns the job.
func (j *Job) Done(ctx context.Context, ops ...Op) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.done {
		return nil
	}
	if j.ending != nil {
		r, err := j.q.c.Resolve(ctx, j.ending)
		if err != nil {
			return err
		}
		j.ending = nil
		if r.Applied && r.Txn != nil && r.Txn.Succeeded {
			j.done = true
			return nil
		}
	}
	q := j.q
	err := j.commit(ctx, append([]Op{OpDelete(q.data() + j.id), OpDelete(q.jobs() + j.id), OpDelete(q.taken() + j.id), OpDelete(q.tries() + j.id)}, ops...))
	if errors.Is(err, ErrUnknown) {
		j.ending = err
	}
	j.done = err == nil
	return err
}

// Release returns the job to the queue, where it is available immediately. It returns [ErrJobLost]
// if another worker already owns the job.
func (j *Job) Release(ctx context.Context) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.done {
		return j.lost("job is already done")
	}
	return j.release(ctx)
}

func (j *Job) release(ctx context.Context) error {
	return j.commit(ctx, []Op{OpDelete(j.q.taken() + j.id)})
}

// commit does the operations if the job is still this worker's.
func (j *Job) commit(ctx context.Context, ops []Op) error {
	r, err := j.q.c.Txn().If(ValueOf(j.q.taken() + j.id).Equal(j.mark)).Then(ops...).Commit(ctx)
	if err == nil && !r.Succeeded {
		return j.lost("job may have been taken by another worker")
	}
	return err
}

func (j *Job) lost(why string) error {
	return &Error{op: "job " + shown(j.id) + " of queue " + shown(j.q.name), Code: codeJobLost, Detail: why, Outcome: NotApplied}
}

// freeJobs finds jobs that nobody does, for all goroutines of a Client that take from a queue. One of them searches, and leaves
// what it has found for the others, so that they do not all reach for the same job.
type freeJobs struct {
	// turn is held by the goroutine that looks for a job.
	turn chan struct{}

	mu sync.Mutex
	// found are jobs that nobody did when they were found, in their order.
	found []string
	// claiming are jobs that goroutines of this Client are about to take.
	claiming map[string]bool
	// losses is how many jobs in a row another client was first with. Then the order among the found jobs does not matter any more,
	// and each client chooses at random.
	losses int
	// missed is set if a job may have become free while it was in claiming, where no search since has counted it.
	missed bool
	// wake ends the wait for another job, nil if nobody waits.
	wake context.CancelFunc
}

// searchedJobs is the least number of jobs that a search looks at.
const searchedJobs = 64

// lostTogether is how many jobs in a row may be another client's until those that were found count as out of date.
const lostTogether = 3

// maxRangeItems is the greatest limit that a server takes.
const maxRangeItems = 10_000

// next returns a job that probably nobody does. If there is none, it returns "", or waits for one until ctx ends.
func (f *freeJobs) next(ctx context.Context, q *Queue, wait bool) (id string, err error) {
	if !wait { // whoever has the turn may wait for long
		if id := f.pop(); id != "" {
			return id, nil
		}
		if _, err := f.search(ctx, q); err != nil {
			return "", err // and none popped, which nobody would claim or put back
		}
		return f.pop(), nil
	}
	select {
	case f.turn <- struct{}{}:
		defer func() { <-f.turn }()
	case <-ctx.Done():
		return "", ctx.Err()
	}
	for {
		if id := f.pop(); id != "" {
			return id, nil
		}
		revision, err := f.search(ctx, q)
		if err != nil {
			return "", err
		}
		if id := f.pop(); id != "" {
			return id, nil
		}
		if err := f.await(ctx, q, revision); err != nil {
			return "", err
		}
	}
}

// pop removes a job from those found, and marks it as being claimed.
func (f *freeJobs) pop() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.found) == 0 {
		return ""
	}
	at := 0
	if f.losses > 0 {
		at = rand.IntN(len(f.found))
	}
	id := f.found[at]
	f.found = append(f.found[:at], f.found[at+1:]...)
	f.claiming[id] = true
	return id
}

// unclaim is for a job that this Client has taken.
func (f *freeJobs) unclaim(id string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.claiming, id)
	f.losses = 0
}

// lost is for a job that another client was first with.
func (f *freeJobs) lost(id string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.claiming, id)
	f.missed = true
	if f.losses++; f.losses%lostTogether == 0 {
		f.found = nil
	}
	if f.wake != nil { // the other client may have given it back by now
		f.wake()
	}
}

// putBack is for a job that was not taken, and may still be free. Whoever waits is told, because the cluster has no news of it.
func (f *freeJobs) putBack(id string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.claiming, id)
	f.found = append(f.found, id)
	if f.wake != nil {
		f.wake()
	}
}

// search looks for jobs that nobody does, from the first one on. It returns the revision that it has seen.
func (f *freeJobs) search(ctx context.Context, q *Queue) (revision uint64, err error) {
	f.mu.Lock()
	f.missed = false
	f.mu.Unlock()
	for most := searchedJobs; ; most *= 2 {
		limit := OpRangeOption(Limit(most))
		if most > maxRangeItems {
			limit = NoLimit()
		}
		r, err := q.c.Txn().Then(
			OpRange(Prefix(q.taken()), KeysOnly(), NoLimit()),
			OpRange(Prefix(q.jobs()), KeysOnly(), limit),
		).Commit(ctx)
		if err != nil {
			return 0, err
		}
		taken := map[string]bool{}
		for _, it := range r.Results[0].Range.Items {
			taken[strings.TrimPrefix(it.Key, q.taken())] = true
		}
		jobs := r.Results[1].Range
		if f.add(q, jobs.Items, taken) || uint64(len(jobs.Items)) == jobs.Count {
			return r.Revision, nil
		}
		most = max(most, len(taken)) // so that the next round finds one, unless others take it first
	}
}

// add adds those jobs that nobody does, and reports whether there are any. Several searches at a time may find the same ones.
func (f *freeJobs) add(q *Queue, jobs []Item, taken map[string]bool) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	known := make(map[string]bool, len(f.found))
	for _, id := range f.found {
		known[id] = true
	}
	for _, it := range jobs {
		if id := strings.TrimPrefix(it.Key, q.jobs()); !taken[id] && !f.claiming[id] && !known[id] {
			f.found = append(f.found, id)
		}
	}
	return len(f.found) > 0
}

// await waits for a job that is pushed or given back after the revision.
func (f *freeJobs) await(ctx context.Context, q *Queue, revision uint64) error {
	waiting, wake := context.WithCancel(ctx)
	defer wake()
	f.mu.Lock()
	put := len(f.found) > 0 || f.missed // since the search
	f.wake = wake
	f.mu.Unlock()
	defer func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.wake = nil
	}()
	if put {
		return nil
	}
	keys := Between(q.jobs(), q.tries())
	for frame, err := range q.c.Watch(waiting, keys, FromRevision(revision+1), WithResync()) {
		if err != nil && waiting.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return err
		}
		if frame.Kind == FrameReset {
			return nil // whatever has changed, the next search sees it
		}
		ended := map[string]bool{}
		var free []Item
		for _, e := range frame.Events {
			if id, is := strings.CutPrefix(e.Item.Key, q.jobs()); is && e.Type == EventPut {
				free = append(free, e.Item)
			} else if is {
				ended[id] = true
			} else if id, is := strings.CutPrefix(e.Item.Key, q.taken()); is && e.Type != EventPut {
				free = append(free, Item{Key: q.jobs() + id})
			}
		}
		if f.add(q, free, ended) {
			return nil
		}
	}
	return ctx.Err()
}
