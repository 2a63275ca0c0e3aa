package client

import (
	"context"
	"iter"
	"net/http"
	"strconv"
	"strings"
	"time"

	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
)

// QueueStats counts the jobs of a queue by state, at one revision.
type QueueStats struct {
	Revision                       uint64
	Ready, InFlight, Delayed, Dead uint64
}

// Stats returns the number of ready, in-flight, delayed and dead jobs. All are 0 for an unused queue.
func (q *Queue) Stats(ctx context.Context, opts ...Freshness) (QueueStats, error) {
	info, err := q.Info(ctx, opts...)
	return info.QueueStats, err
}

// Info is like Stats, but also reports blocked jobs, the age of the backlog and the settings.
func (q *Queue) Info(ctx context.Context, opts ...Freshness) (QueueInfo, error) {
	r := &request{op: "status of queue " + quoteShort(q.name), method: http.MethodGet, path: q.path()}
	doc := expectJSON(r, "revision", func(j *apijson.Queue) bool { return j.Revision != 0 })
	if err := q.read(ctx, r, opts); err != nil {
		return QueueInfo{}, err
	}
	return queueInfoOf(*doc, q.name, doc.Revision), nil
}

// QueueInfo describes a queue.
type QueueInfo struct {
	Name string
	QueueStats
	// Blocked counts the jobs that wait for an earlier one of their [Group].
	Blocked uint64
	// OldestReady is how long the oldest ready job has waited, in whole seconds.
	OldestReady time.Duration
	// OldestBlocked is the same for blocked jobs, and OldestBlockedGroup names that job's group.
	OldestBlocked      time.Duration
	OldestBlockedGroup string
	Paused             bool
	// DeadRetention is 0 unless it was set with [Queue.SetDeadRetention].
	DeadRetention time.Duration
}

// Queues returns an iterator over the queues that have jobs or settings and that the caller may read, by
// name. Pages may come from different revisions. An error ends the iteration, as with [Client.List].
func (c *Client) Queues(ctx context.Context, opts ...Freshness) iter.Seq2[QueueInfo, error] {
	return func(yield func(QueueInfo, error) bool) {
		for cursor, more := "", true; more; more = cursor != "" {
			page, err := c.queuePage(ctx, cursor, opts)
			if err != nil {
				yield(QueueInfo{}, err)
				return
			}
			for q := range page.Queues {
				if !yield(queueInfoOf(q, apijson.Join(q.Name, q.Name64), page.Revision), nil) {
					return
				}
			}
			cursor = page.Next
		}
	}
}

func (c *Client) queuePage(ctx context.Context, cursor string, opts []Freshness) (*apijson.Queues, error) {
	p := freshnessParams(opts)
	r := &request{op: "list queues", method: http.MethodGet, path: queuesPath}
	if e := p.addFreshness(r.op, c.Revision(), &r.query); e != nil {
		return nil, e
	}
	if cursor != "" {
		r.query.add("cursor", cursor)
	}
	page := expectJSON(r, "queues", func(j *apijson.Queues) bool { return j.Queues != nil })
	return page, c.do(ctx, r)
}

func queueInfoOf(j apijson.Queue, name string, revision uint64) QueueInfo {
	return QueueInfo{
		Name: name, QueueStats: QueueStats{revision, j.Ready, j.InFlight, j.Delayed, j.Dead}, Blocked: j.Blocked,
		OldestReady: time.Duration(j.OldestReadySeconds) * time.Second, OldestBlocked: time.Duration(j.OldestBlockedSeconds) * time.Second,
		OldestBlockedGroup: j.OldestBlockedGroup, Paused: j.Paused, DeadRetention: time.Duration(j.DeadRetention),
	}
}

// Pause stops the delivery of jobs to all workers until [Queue.Resume]. Running jobs finish, and new ones can
// be enqueued.
func (q *Queue) Pause(ctx context.Context) error {
	return q.set(ctx, "pause", &trivetpb.JobOp{Action: trivetpb.JobOp_PAUSE})
}

// Resume undoes [Queue.Pause]. It has no effect on a queue that is not paused.
func (q *Queue) Resume(ctx context.Context) error {
	return q.set(ctx, "resume", &trivetpb.JobOp{Action: trivetpb.JobOp_RESUME})
}

// SetDeadRetention makes the cluster delete each dead letter d after it died. Changing the retention restarts
// it for existing dead letters. d is rounded up to at least a second, and 0 keeps dead letters, which is the default.
func (q *Queue) SetDeadRetention(ctx context.Context, d time.Duration) error {
	op := "set the retention of queue " + quoteShort(q.name)
	if d < 0 {
		return refusal(op, trivetpb.Code_BAD_REQUEST, "the retention must not be negative")
	}
	if e := checkUnit(op, "retention", d); e != nil {
		return e
	}
	if d > 0 {
		d = max(d, minTTL)
	}
	return q.set(ctx, "set the retention of", &trivetpb.JobOp{Action: trivetpb.JobOp_RETAIN, RetentionMs: delayMS(d)})
}

func (q *Queue) set(ctx context.Context, verb string, m *trivetpb.JobOp) error {
	m.Queue = []byte(q.name)
	_, err := q.c.write(ctx, jobCall, verb+" queue "+quoteShort(q.name), q.op(opJob, &trivetpb.Op{Op: &trivetpb.Op_Job{Job: m}}), &noParams)
	return err
}

// Len returns the number of jobs that are ready or in flight, and how many of them are in flight. It
// excludes delayed, blocked and dead jobs; see [Queue.Info].
func (q *Queue) Len(ctx context.Context) (jobs, taken uint64, err error) {
	if e := q.check("length of queue " + quoteShort(q.name)); e != nil {
		return 0, 0, e
	}
	r, err := q.c.Txn().Then(OpCount(Prefix(q.jobs())), OpCount(Prefix(q.taken()))).Commit(ctx)
	if err != nil {
		return 0, 0, err
	}
	return r.Results[0].Range.Count, r.Results[1].Range.Count, nil
}

// DeadLetter is a job that is no longer delivered, because it has used up its [MaxAttempts] or a worker marked
// it dead with [AsDeadLetter] or a [Permanent] error.
type DeadLetter struct {
	ID       string
	Value    []byte
	Attempts int
	// Error says why the last attempt failed, if that was recorded.
	Error string
}

// DeadLetters returns an iterator over the dead jobs, oldest first. The caller may retry or delete
// them during the iteration. An error ends it, as with [Client.List].
func (q *Queue) DeadLetters(ctx context.Context) iter.Seq2[DeadLetter, error] {
	return func(yield func(DeadLetter, error) bool) {
		if e := q.check("dead letters of queue " + quoteShort(q.name)); e != nil {
			yield(DeadLetter{}, e)
			return
		}
		for it, err := range q.c.List(ctx, Prefix(q.dead()), KeysOnly(), After("")) {
			id := strings.TrimPrefix(it.Key, q.dead())
			var r TxnResult
			if err == nil {
				r, err = q.c.Txn().If(Exists(it.Key)).Then(OpGet(q.data()+id), OpGet(q.tries()+id), OpGet(q.prefix()+"error/"+id)).Commit(ctx)
			}
			if err != nil {
				yield(DeadLetter{}, err)
				return
			}
			if !r.Succeeded {
				continue
			}
			attempts, _ := strconv.Atoi(string(r.Results[1].Get.Item.Value)) // 0 if the key is missing
			if !yield(DeadLetter{id, r.Results[0].Get.Item.Value, attempts, string(r.Results[2].Get.Item.Value)}, nil) {
				return
			}
		}
	}
}

// Retry requeues a dead or delayed job at once and resets its attempts. It returns [ErrJobNotFound] if the
// queue has no dead or delayed job with that ID.
func (q *Queue) Retry(ctx context.Context, id string, opts ...WriteOption) error {
	return q.change(ctx, trivetpb.JobOp_RETRY, id, "", opts)
}

// Delete deletes a job in any state. It returns [ErrJobNotFound] if the job does not exist. A running
// job keeps its [Group] blocked until its worker releases it or times out.
func (q *Queue) Delete(ctx context.Context, id string, opts ...WriteOption) error {
	return q.change(ctx, trivetpb.JobOp_DELETE, id, "", opts)
}

// Ack deletes a job that was received elsewhere, identified by its [Job.ID] and [Job.Receipt]. It
// returns [ErrJobLost] if the receipt is no longer valid. The receiver itself uses [Job.Done].
func (q *Queue) Ack(ctx context.Context, id, receipt string, opts ...WriteOption) error {
	return q.change(ctx, trivetpb.JobOp_ACK, id, receipt, opts)
}

// Extend is like Ack, but restarts the job's visibility timeout.
func (q *Queue) Extend(ctx context.Context, id, receipt string, opts ...WriteOption) error {
	return q.change(ctx, trivetpb.JobOp_EXTEND, id, receipt, opts)
}

func (q *Queue) change(ctx context.Context, action trivetpb.JobOp_Action, id, receipt string, opts []WriteOption) error {
	name := strings.ToLower(action.String()) + " " + q.jobName(id)
	_, err := q.c.write(ctx, jobCall, name, q.jobOp(action, id, receipt), paramsOf(opts, WriteOption.toWrite))
	return notFoundAs(codeJobNotFound, err)
}

func (q *Queue) jobOp(action trivetpb.JobOp_Action, id, receipt string) Op {
	m := &trivetpb.JobOp{Action: action, Queue: []byte(q.name), Id: []byte(id), Receipt: []byte(receipt)}
	return q.op(opJob, &trivetpb.Op{Op: &trivetpb.Op_Job{Job: m}})
}

func (q *Queue) jobName(id string) string {
	return "job " + quoteShort(id) + " of queue " + quoteShort(q.name)
}
