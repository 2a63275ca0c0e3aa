package workload

import (
	"context"
	"encoding/json"
	"fmt"
	"sync/atomic"

	"trivet/jepsen-lite/api"
	"trivet/jepsen-lite/check"
	"trivet/jepsen-lite/history"
)

// stock sells one item after another, with more demand than supply.
type stock struct {
	run    *Run
	orders atomic.Int64
}

const ordersPerItem = 40

func newStock(run *Run) Workload { return &stock{run: run} }

func (s *stock) Workers() int { return 2 }

// key is the item's document, and the prefix of its orders.
func (s *stock) key(item int64) string { return fmt.Sprintf("%sstock/%d/", s.run.Prefix, item) }

func (s *stock) Work(ctx context.Context, w *Worker) {
	n := w.node()
	if w.Rand.IntN(8) == 0 {
		s.read(ctx, w, n, s.orders.Load()/ordersPerItem)
		return
	}
	order := s.orders.Add(1)
	in := check.Purchase{Item: order / ordersPerItem, Order: order, Quantity: 1 + w.Rand.Int64N(7)}
	key := s.key(in.Item)
	p := w.begin("buy", n, in)
	_, a := w.Txn(ctx, n, api.Txn{Then: []api.Op{
		{"op": "put", "key": fmt.Sprint(key, order), "json": in.Quantity},
		{"op": "patch", "key": key, "add": []api.Op{{"field": "/stock", "delta": -in.Quantity, "min": 0}}},
	}}, false, nil)
	w.end(p, a, nil)
	if a.Code == "key_not_found" {
		w.Put(ctx, n, key, fmt.Sprintf(`{"stock":%d}`, check.InitialStock), nil, map[string]string{"If-None-Match": "*"})
	}
}

func (s *stock) read(ctx context.Context, w *Worker, n api.Node, item int64) api.Answer {
	p := w.begin("read", n, item)
	items, a := w.Range(ctx, n, s.key(item), nil)
	out := check.Shelf{Item: item, Stock: check.InitialStock, Orders: map[int64]int64{}}
	for _, found := range items {
		if order := found.Key[len(s.key(item)):]; order != "" {
			out.Orders[decimal(order)] = decimal(found.Value)
		} else if json.Unmarshal([]byte(found.Value), &out) != nil {
			out.Stock = -1 // a corrupt document is a violation
		}
	}
	w.end(p, a, out)
	return a
}

func (s *stock) Final(ctx context.Context, w *Worker) {
	for item := range s.orders.Load()/ordersPerItem + 1 {
		w.insist(ctx, func(n api.Node) api.Answer { return s.read(ctx, w, n, item) })
	}
}

func (s *stock) Check(calls []history.Call, _ Limits) []*check.Result {
	return []*check.Result{check.Stock(calls)}
}
