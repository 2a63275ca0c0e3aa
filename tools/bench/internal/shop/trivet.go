package shop

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"sync"
	"time"

	"trivet/client"
)

type trivetStore struct {
	clients []*client.Client

	mu      sync.Mutex
	workers map[int]*pacedWorker // by caller
}

// pacedWorker is a Queue.Work that finishes a job only when told to, so that the backlog keeps its size.
// It ends when its client is closed.
type pacedWorker struct {
	mu sync.Mutex
	// events has nil for each job that starts, and at last the error of Work.
	events chan error
	finish chan struct{}
}

// step acknowledges the current job, and waits until that is committed and the next job has started.
func (w *pacedWorker) step(ctx context.Context, q *client.Queue) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.events == nil {
		w.events, w.finish = make(chan error, 2), make(chan struct{}, 1)
		go func() { w.events <- q.Work(context.Background(), w.handle, client.JobTimeout(0)) }()
		if err := w.await(ctx); err != nil {
			return err
		}
	}
	select {
	case w.finish <- struct{}{}:
	case <-ctx.Done():
	}
	return w.await(ctx)
}

func (w *pacedWorker) await(ctx context.Context) error {
	select {
	case err := <-w.events:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (w *pacedWorker) handle(ctx context.Context, _ *client.Job) error {
	w.events <- nil
	select {
	case <-w.finish:
	case <-ctx.Done():
	}
	return ctx.Err()
}

func openTrivet(ctx context.Context, endpoints []string, clients int) (store, error) {
	s := &trivetStore{workers: map[int]*pacedWorker{}}
	for range clients {
		c, err := client.Open(ctx, client.Config{Endpoints: endpoints, Timeout: time.Minute})
		if err != nil {
			s.close()
			return nil, err
		}
		s.clients = append(s.clients, c)
	}
	c := s.clients[0]
	_, err1 := c.CreateIndex(ctx, "reference", client.IndexSpec{Prefix: "orders/", Unique: true, Fields: []client.IndexField{{Field: "/reference", Type: client.IndexText}}})
	_, err2 := c.CreateIndex(ctx, "customer", client.IndexSpec{Prefix: "orders/", Fields: []client.IndexField{
		{Field: "/customer", Type: client.IndexText}, {Field: "/status", Type: client.IndexText}, {Field: "/created", Type: client.IndexTime},
	}})
	_, err3 := c.Put(ctx, "items/1", fmt.Appendf(nil, `{"name":"Atlas","stock":%d}`, initialStock))
	if err := errors.Join(err1, err2, err3); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *trivetStore) close() {
	for _, c := range s.clients {
		c.Close()
	}
}

func (o order) document() (key string, value []byte) {
	value, _ = json.Marshal(o) // every order can be encoded
	return fmt.Sprintf("orders/%010d", o.ID), value
}

func (s *trivetStore) preload(ctx context.Context, from, to int) error {
	const step = 250
	clients := len(s.clients)
	var wg sync.WaitGroup
	errs := make([]error, clients)
	for i, c := range s.clients {
		wg.Go(func() {
			for at := from + i*step; at < to && errs[i] == nil; at += clients * step {
				if at > from && at%100_000 == 0 {
					log.Printf("trivet: at %d of %d orders and jobs", at, to)
				}
				txn, q := c.Txn(), c.Queue("work")
				for id := at; id < min(at+step, to); id++ {
					txn.Then(client.OpPut(preloadedOrder(id).document()), q.OpEnqueue([]byte(jobPayload)))
				}
				_, errs[i] = txn.Commit(ctx)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (s *trivetStore) purchase(ctx context.Context, caller int, o order) error {
	c := s.clients[caller%len(s.clients)]
	_, err := c.Txn().Then(
		client.OpPatch("items/1", nil, client.AddField("/stock", -1, client.Min(0))),
		client.OpPut(o.document()),
		c.Queue("mail").OpEnqueue([]byte(jobPayload)),
	).Commit(ctx)
	return err
}

func (s *trivetStore) insert(ctx context.Context, caller int, o order) error {
	key, value := o.document()
	_, err := s.clients[caller%len(s.clients)].Put(ctx, key, value, client.IfAbsent())
	return err
}

func (s *trivetStore) query(ctx context.Context, caller int, customer string) (int, error) {
	page, err := s.clients[caller%len(s.clients)].QueryPage(ctx, "customer", client.Query{Equal: []any{customer, "paid"}, Reverse: true, Limit: pageSize})
	return len(page.Items), err
}

func (s *trivetStore) job(ctx context.Context, caller int) error {
	q := s.clients[caller%len(s.clients)].Queue("work")
	if _, err := q.Enqueue(ctx, []byte(jobPayload)); err != nil {
		return err
	}
	s.mu.Lock()
	w := s.workers[caller]
	if w == nil {
		w = new(pacedWorker)
		s.workers[caller] = w
	}
	s.mu.Unlock()
	return w.step(ctx, q)
}

func (s *trivetStore) backfill(ctx context.Context) error {
	_, err := s.clients[0].CreateIndex(ctx, "total", client.IndexSpec{Prefix: "orders/", Fields: []client.IndexField{{Field: "/total", Type: client.IndexDecimal}}})
	return err
}

func (s *trivetStore) stock(ctx context.Context, caller int) (int, error) {
	item, err := client.JSON[struct{ Stock int }](s.clients[caller%len(s.clients)], "items/").Get(ctx, "1")
	return item.Value.Stock, err
}
