package check

import "trivet/jepsen-lite/history"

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
