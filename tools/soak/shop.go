package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"trivet/client"
)

const (
	initialStock  = 1_000_000_000
	customers     = 4
	purchaseEvery = 100 * time.Millisecond
)

type order struct {
	ID    string `json:"id"`
	Mails int    `json:"mails"`
}

// shop makes the requests of examples/shop. Unlike the example, it expects a full store at times,
// and deletes verified orders so that its data stays bounded.
type shop struct {
	c      *client.Client
	orders client.View[order]
	mail   *client.Queue

	mu           sync.Mutex
	acknowledged map[string]bool // orders that are not archived
	sold         int
}

func openShop(ctx context.Context, c *client.Client) (*shop, error) {
	_, indexErr := c.CreateIndex(ctx, "orders", client.IndexSpec{Prefix: "orders/", Unique: true, Fields: []client.IndexField{{Field: "/id", Type: client.IndexText}}})
	_, stockErr := c.Put(ctx, "items/mug", fmt.Appendf(nil, `{"stock":%d}`, initialStock))
	_, loginErr := c.Put(ctx, "logins/a", nil, client.WithTTL(patience))
	return &shop{c: c, orders: client.JSON[order](c, "orders/"), mail: c.Queue("mail"), acknowledged: map[string]bool{}}, errors.Join(indexErr, stockErr, loginErr)
}

// during runs the workload while f runs, and then verifies the data.
func (s *shop) during(ctx context.Context, f func() error) error {
	open, closeShop := context.WithCancel(ctx)
	errs := make([]error, customers)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() {
			for ; open.Err() == nil && errs[i] == nil; time.Sleep(purchaseEvery) {
				errs[i] = s.visit(ctx)
			}
		})
	}
	err := f()
	closeShop()
	wg.Wait()
	if err := errors.Join(err, errors.Join(errs...)); err != nil {
		return err
	}
	return s.verify(ctx)
}

// visit renews a login, buys, looks up the order and completes a job. Only the purchase may be
// refused by the quota.
func (s *shop) visit(ctx context.Context) error {
	if _, err := s.c.Touch(ctx, "logins/a"); err != nil {
		return err
	}
	id := rand.Text()
	_, err := s.c.Txn().Then(
		client.OpIncrement("rate/a", 1, client.WithTTL(time.Second)),
		client.OpPatch("items/mug", nil, client.AddField("/stock", -1, client.Min(0))),
		s.orders.OpPut(id, order{ID: id}),
		s.mail.OpEnqueue([]byte(id)),
	).Commit(ctx)
	if errors.Is(err, client.ErrQuota) {
		return nil
	} else if err != nil {
		return err
	}
	s.mu.Lock()
	s.acknowledged[id] = true
	s.sold++
	s.mu.Unlock()
	if page, err := s.orders.QueryPage(ctx, "orders", client.Query{Equal: []any{id}}); err != nil || len(page.Items) != 1 {
		return errors.Join(fmt.Errorf("order %s was not found in the index", id), err)
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	job, err := s.mail.Receive(ctx, client.Visibility(patience/3))
	if err != nil {
		return err
	}
	return job.Done(ctx, s.orders.OpPatch(string(job.Value()), nil, client.AddField("/mails", 1)))
}

func (s *shop) verify(ctx context.Context) error {
	stored := 0
	for o, err := range s.orders.List(ctx) {
		if err != nil {
			return err
		}
		if stored++; !s.acknowledged[o.Key] || o.Value.Mails != 1 {
			return fmt.Errorf("order %s has %d mails; acknowledged: %t", o.Key, o.Value.Mails, s.acknowledged[o.Key])
		}
	}
	if stored == 0 || stored != len(s.acknowledged) {
		return fmt.Errorf("%d of %d acknowledged orders are stored", stored, len(s.acknowledged))
	}
	item, err := s.c.Get(ctx, "items/mug")
	if want := fmt.Sprintf(`{"stock":%d}`, initialStock-s.sold); err == nil && string(item.Value) != want {
		return fmt.Errorf("the item is %s, but the orders leave %s", item.Value, want)
	}
	return err
}

func (s *shop) archive(ctx context.Context) error {
	clear(s.acknowledged)
	_, err := s.c.DeleteRange(ctx, client.Prefix("orders/"))
	return err
}
