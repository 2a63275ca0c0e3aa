package check

import (
	"maps"
	"slices"

	"trivet/jepsen-lite/history"
)

// Delivery is a job in an enqueue, receive or ack. Attempt is 0 in an enqueue.
type Delivery struct {
	Job     int64 `json:"job"`
	Attempt int64 `json:"attempt,omitempty"`
}

// Effects counts, by job, the writes that committed with an ack. It is read after the queue is empty.
type Effects map[int64]int64

// Queue checks that every enqueued job takes effect exactly once, that each attempt has one worker, and
// that only the latest worker can acknowledge a job.
func Queue(calls []history.Call) *Result {
	r := NewResult("queue: each job takes effect once")
	var effects Effects
	received, latest := map[Delivery]bool{}, map[int64]int64{}
	for _, c := range calls {
		switch out := c.Out.(type) {
		case Effects:
			effects = out
		case Delivery:
			if received[out] {
				r.violated("attempt %d of job %d was delivered twice", out.Attempt, out.Job)
			}
			received[out], latest[out.Job] = true, max(latest[out.Job], out.Attempt)
		}
	}
	if effects == nil {
		r.inconclusive("the queue was not drained")
	}
	for _, c := range calls {
		in, _ := c.In.(Delivery)
		switch n := effects[in.Job]; {
		case c.F == "ack" && c.Type == history.OK && latest[in.Job] > in.Attempt:
			r.violated("attempt %d of job %d was acknowledged at %s, but the job had attempt %d", in.Attempt, in.Job, at(c.Invoked), latest[in.Job])
		case c.F == "enqueue" && effects != nil && (n > 1 || n == 0 && c.Type == history.OK || n == 1 && c.Type == history.Fail):
			r.violated("the enqueue of job %d at %s ended as %s, and the job took effect %d times", in.Job, at(c.Invoked), c.Type, n)
		}
	}
	r.figure("jobs", len(latest))
	r.figure("redeliveries", len(received)-len(latest))
	return r
}

// GroupOf returns the group of a job, or "" if it has none.
func GroupOf(job int64) string { return [...]string{"a", "a", "", "", "b", "b", "", ""}[uint64(job)%8] }

// Groups checks that no job is delivered before the previous job of its group was acknowledged. One
// producer must enqueue the jobs in the order of their numbers.
func Groups(calls []history.Call) *Result {
	r := NewResult("queue: groups run in order")
	// The earliest delivery of each job, and the earliest ack that may have succeeded.
	enqueued, delivered, acked := map[int64]bool{}, map[int64]history.Call{}, map[int64]history.Call{}
	for _, c := range calls {
		in, _ := c.In.(Delivery)
		if out, ok := c.Out.(Delivery); ok {
			if first, ok := delivered[out.Job]; !ok || c.Returned < first.Returned {
				delivered[out.Job] = c
			}
		} else if first, ok := acked[in.Job]; c.F == "ack" && c.Type != history.Fail && (!ok || c.Invoked < first.Invoked) {
			acked[in.Job] = c
		} else if c.F == "enqueue" && c.Type == history.OK && GroupOf(in.Job) != "" {
			enqueued[in.Job] = true
		}
	}
	last := map[string]int64{}
	for _, job := range slices.Sorted(maps.Keys(enqueued)) {
		previous, follows := last[GroupOf(job)]
		ack, finished := acked[previous]
		if d, ok := delivered[job]; ok && follows && (!finished || d.Returned < ack.Invoked) {
			r.violated("job %d was delivered at %s, before job %d of its group was acknowledged", job, at(d.Returned), previous)
		}
		last[GroupOf(job)] = job
	}
	r.figure("jobs", len(enqueued))
	return r
}
