package workload

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"sync/atomic"

	"trivet/jepsen-lite/api"
	"trivet/jepsen-lite/check"
	"trivet/jepsen-lite/history"
)

// A booking lasts up to longestBooking of the bookingSlots.
const (
	bookingSlots   = 12
	longestBooking = 3
)

// booking queries an index for overlapping bookings, and then makes one that depends on the result. Each booking has a
// reminder, which the same transaction enqueues or deletes.
type booking struct {
	prefix, name string
	created      atomic.Bool
	ids          atomic.Int64
}

func newBooking(run *Run) Workload {
	return &booking{prefix: run.Prefix + "bookings/", name: fmt.Sprintf("bookings-%x", crc32.ChecksumIEEE([]byte(run.Prefix)))}
}

func (b *booking) Workers() int { return 3 }

func (b *booking) index() string { return "/v1/indexes/" + b.name }

// object is a JSON object in a request.
type object = map[string]any

func (b *booking) Work(ctx context.Context, w *Worker) {
	switch n := w.node(); {
	case !b.created.Load():
		spec := object{"prefix": b.prefix, "fields": []object{{"field": "/start", "type": "decimal"}}}
		if w.JSON(ctx, n, "PUT", b.index(), spec, nil, nil).Type == history.OK {
			b.created.Store(true)
		}
	case w.Rand.IntN(3) == 0:
		b.read(ctx, w, n)
	default:
		b.bookOrCancel(ctx, w, n)
	}
}

// bookOrCancel books some slots if they are free. Otherwise it may cancel the booking that has them.
func (b *booking) bookOrCancel(ctx context.Context, w *Worker, n api.Node) {
	start := w.Rand.IntN(bookingSlots)
	wanted := check.Booking{Start: start, End: start + 1 + w.Rand.IntN(longestBooking)}
	var page struct {
		Items []api.Item
		Check string
	}
	// The query may be stale, which makes races likely: the check alone must keep the bookings apart.
	query := object{"start_after": wanted.Start - longestBooking, "end": wanted.End, "check": true}
	if w.JSON(ctx, n, "POST", b.index()+"/query?consistency=stale", query, &page, nil).Type != history.OK {
		return
	}
	w.rest(ctx)
	key := fmt.Sprint(b.prefix, b.ids.Add(1))
	f, ops := "book", []object{
		{"op": "put", "key": key, "json": wanted},
		{"op": "enqueue", "queue": b.name, "value": key, "unique": key, "replace": true, "delay": "24h"},
	}
	for _, item := range page.Items {
		var other check.Booking
		if json.Unmarshal([]byte(item.Value), &other) == nil && other.Overlaps(wanted) {
			key = item.Key
			f, ops = "cancel", []object{{"op": "delete", "key": key}, {"op": "delete_job", "queue": b.name, "unique": key}}
		}
	}
	n = w.node()
	p := w.begin(f, n, key)
	var result struct{ Succeeded bool }
	a := w.JSON(ctx, n, "POST", "/v1/txn", object{"if": []object{{"unchanged": page.Check}}, "then": ops}, &result, nil)
	w.end(p, a, result.Succeeded)
}

func (b *booking) read(ctx context.Context, w *Worker, n api.Node) api.Answer {
	var result struct{ Results []struct{ Items []api.Item } }
	p := w.begin("read", n, nil)
	ranges := []object{{"op": "range", "prefix": b.prefix}, {"op": "range", "prefix": "queues/" + b.name + "/data/"}}
	a := w.JSON(ctx, n, "POST", "/v1/txn", object{"then": ranges}, &result, nil)
	out := check.Calendar{Bookings: map[string]check.Booking{}}
	if len(result.Results) == len(ranges) {
		for _, item := range result.Results[0].Items {
			var booked check.Booking
			_ = json.Unmarshal([]byte(item.Value), &booked) // the strict index has accepted it
			out.Bookings[item.Key] = booked
		}
		for _, item := range result.Results[1].Items {
			out.Reminders = append(out.Reminders, item.Value)
		}
	}
	w.end(p, a, out)
	return a
}

func (b *booking) Final(ctx context.Context, w *Worker) {
	if !b.created.Load() {
		return
	}
	w.everyNode(ctx, func(n api.Node) api.Answer { return b.read(ctx, w, n) })
	w.insist(ctx, func(n api.Node) api.Answer { return w.JSON(ctx, n, "DELETE", b.index(), nil, nil, nil) })
}

func (b *booking) Check(calls []history.Call, _ Limits) []*check.Result {
	return []*check.Result{check.Bookings(calls)}
}
