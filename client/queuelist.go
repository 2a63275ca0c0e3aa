package client

import (
	"context"
	"iter"
	"net/http"
	"time"

	"trivet/internal/apijson"
	"trivet/internal/trivetpb"
)

// JobState is the state of a job.
type JobState string

// The states of a job.
const (
	JobReady    JobState = "ready"
	JobInFlight JobState = "in_flight"
	// JobDelayed is the state of a scheduled job, and of one that waits for a retry.
	JobDelayed JobState = "delayed"
	// JobBlocked is the state of a job that waits for an earlier one of its [Group].
	JobBlocked JobState = "blocked"
	JobDead    JobState = "dead"
)

// JobInfo describes a job in a queue.
type JobInfo struct {
	ID    string
	State JobState
	Value []byte
	// Attempts counts the deliveries so far, except those that were released with WithRefund.
	Attempts      int
	Group, Unique string
	// Error says why the last attempt failed, if that was recorded.
	Error string
	// Remaining is the time until the visibility timeout, the delay or the retention ends, if there is one.
	Remaining time.Duration
	// RunAt replaces Remaining while a job waits for its [RunAt].
	RunAt time.Time
}

type jobInfoJSON struct {
	ID, Value, Group, Unique, Error string
	ID64, Value64                   []byte
	State                           JobState
	Attempts                        int
	Remaining                       apijson.Duration
	RunAt                           time.Time `json:"run_at"`
}

func (j *jobInfoJSON) info() JobInfo {
	return JobInfo{
		ID: j.ID + string(j.ID64), State: j.State, Value: append(j.Value64, j.Value...), Attempts: j.Attempts, Group: j.Group, Unique: j.Unique,
		Error: j.Error, Remaining: time.Duration(j.Remaining), RunAt: j.RunAt,
	}
}

// Job returns the state of a job. It returns [ErrJobNotFound] if there is none, as after the job is done.
func (q *Queue) Job(ctx context.Context, id string, opts ...Freshness) (JobInfo, error) {
	r := &request{op: "get " + q.jobName(id), method: http.MethodGet, path: q.path() + "/jobs/" + escaped(id)}
	if id == "" {
		return JobInfo{}, refusal(r.op, trivetpb.Code_BAD_REQUEST, "the job ID is empty")
	}
	doc := expectJSON(r, "state", func(j *jobInfoJSON) bool { return j.State != "" })
	if err := q.read(ctx, r, opts); err != nil {
		return JobInfo{}, notFoundAs(codeJobNotFound, err)
	}
	return doc.info(), nil
}

// Jobs returns an iterator over the jobs in a state, oldest first. It is not a snapshot: a job whose state
// changes meanwhile may be missed. An error ends the iteration, as with [Client.List].
func (q *Queue) Jobs(ctx context.Context, state JobState, opts ...Freshness) iter.Seq2[JobInfo, error] {
	type jobsJSON struct {
		Jobs []jobInfoJSON
		Next string
	}
	return func(yield func(JobInfo, error) bool) {
		page := new(jobsJSON)
		for more := true; more; more = page.Next != "" {
			r := &request{op: "list jobs of queue " + quoteShort(q.name), method: http.MethodGet, path: q.path() + "/jobs"}
			if r.query.add("state", string(state)); page.Next != "" {
				r.query.add("cursor", page.Next)
			}
			page = expectJSON(r, "jobs", func(j *jobsJSON) bool { return j.Jobs != nil })
			if err := q.read(ctx, r, opts); err != nil {
				yield(JobInfo{}, err)
				return
			}
			for _, j := range page.Jobs {
				if !yield(j.info(), nil) {
					return
				}
			}
		}
	}
}

func (q *Queue) read(ctx context.Context, r *request, opts []Freshness) error {
	p := freshnessParams(opts)
	if e := firstOf(q.check(r.op), p.addFreshness(r.op, q.c.Revision(), &r.query)); e != nil {
		return e
	}
	return q.c.do(ctx, r)
}
