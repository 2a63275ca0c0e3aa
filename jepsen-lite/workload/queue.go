package workload

import (
	"context"
	"fmt"
	"hash/crc32"
	"sync/atomic"
	"time"

	"trivet/jepsen-lite/api"
	"trivet/jepsen-lite/check"
	"trivet/jepsen-lite/history"
)

// queue has one producer, and workers that sometimes release a job or outlast its visibility timeout. A
// job's effect is an increment that commits with its ack. Half of the jobs are in groups.
type queue struct {
	name, effects string
	jobs          atomic.Int64
}

// effectsPerRange keeps the final reads within a page.
const effectsPerRange = 5000

func newQueue(run *Run) Workload {
	return &queue{name: fmt.Sprintf("jepsen-%x", crc32.ChecksumIEEE([]byte(run.Prefix))), effects: run.Prefix + "queue/"}
}

func (q *queue) Workers() int { return 4 }

func (q *queue) Work(ctx context.Context, w *Worker) {
	if w.Number > 0 {
		q.work(ctx, w, true)
		return
	}
	n, in := w.node(), check.Delivery{Job: q.jobs.Add(1)}
	op := api.Op{"op": "enqueue", "queue": q.name, "value": fmt.Sprint(in.Job)}
	if group := check.GroupOf(in.Job); group != "" {
		op["group"] = group
	} else if w.Rand.IntN(5) == 0 {
		op["delay"] = "1s"
	}
	p := w.begin("enqueue", n, in)
	_, a := w.Txn(ctx, n, api.Txn{Then: []api.Op{op}}, false, nil)
	w.end(p, a, nil)
	w.sleep(ctx, 3*w.Run.Pace) // so that the workers keep up
}

// work receives and handles at most one job.
func (q *queue) work(ctx context.Context, w *Worker, unreliable bool) {
	n := w.node()
	var received struct {
		Jobs []struct {
			ID, Value, Receipt string
			Attempt            int64
		}
	}
	p := w.begin("receive", n, nil)
	a := w.JSON(ctx, n, "POST", "/v1/queues/"+q.name+"/receive", map[string]string{"visibility": "1s", "wait": "200ms"}, &received, nil)
	if len(received.Jobs) == 0 {
		w.end(p, a, nil)
		return
	}
	job := received.Jobs[0]
	in := check.Delivery{Job: decimal(job.Value), Attempt: job.Attempt}
	w.end(p, a, in)
	f, ops := "ack", []api.Op{{"op": "add", "key": fmt.Sprintf("%s%d/%d", q.effects, in.Job/effectsPerRange, in.Job), "delta": 1}}
	switch choice := w.Rand.IntN(40); {
	case !unreliable:
	case job.Attempt > 1: // still in flight when a stalled worker returns
		w.sleep(ctx, 500*time.Millisecond)
	case choice == 0:
		w.sleep(ctx, 1300*time.Millisecond)
	case choice == 1:
		f, ops = "nack", nil
	}
	end := api.Op{"op": f, "queue": q.name, "id": job.ID, "receipt": job.Receipt}
	if f == "nack" && check.GroupOf(in.Job) != "" { // the job must hold its group meanwhile
		end["delay"], end["error"] = "1s", "unreliable"
	}
	n = w.node()
	p = w.begin(f, n, in)
	_, a = w.Txn(ctx, n, api.Txn{Then: append(ops, end)}, false, nil)
	w.end(p, a, nil)
}

// Final drains the queue, and reads the effects.
func (q *queue) Final(ctx context.Context, w *Worker) {
	for ctx.Err() == nil {
		var left struct {
			Ready, Delayed int
			InFlight       int `json:"in_flight"`
		}
		w.insist(ctx, func(n api.Node) api.Answer { return w.JSON(ctx, n, "GET", "/v1/queues/"+q.name, nil, &left, nil) })
		if left.Ready+left.Delayed+left.InFlight == 0 {
			break
		}
		for range max(left.Ready, 1) {
			q.work(ctx, w, false)
		}
	}
	w.insist(ctx, func(n api.Node) (a api.Answer) {
		p, effects := w.begin("read", n, nil), check.Effects{}
		for i := int64(0); i <= q.jobs.Load()/effectsPerRange && (i == 0 || a.Type == history.OK); i++ {
			prefix := fmt.Sprintf("%s%d/", q.effects, i)
			var items []api.Item
			items, a = w.Range(ctx, n, prefix, nil)
			for _, item := range items {
				effects[decimal(item.Key[len(prefix):])] = decimal(item.Value)
			}
		}
		w.end(p, a, effects)
		return a
	})
}

func (q *queue) Check(calls []history.Call, _ Limits) []*check.Result {
	return []*check.Result{check.Queue(calls), check.Groups(calls)}
}
