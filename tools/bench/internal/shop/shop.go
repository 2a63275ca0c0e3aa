// Package shop implements a shop's operations on Trivet and on PostgreSQL.
package shop

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
)

// A Shop is the shop's data in one system, with a pool of clients. The methods that take a caller are
// safe for concurrent use; caller selects the client.
type Shop struct {
	store store
	// Preloaded is the number of preloaded orders, and of jobs.
	Preloaded int
	// inserted counts the other orders. Failed purchases may or may not have taken stock.
	inserted, purchased, failed atomic.Int64
}

// Open creates the schema in an empty cluster. Each PostgreSQL client has that many connections.
func Open(ctx context.Context, endpoints []string, clients, connections int) (s *Shop, err error) {
	s = &Shop{}
	if strings.HasPrefix(endpoints[0], "postgres:") {
		s.store, err = openPostgres(ctx, endpoints[0], clients, connections)
	} else {
		s.store, err = openTrivet(ctx, endpoints, clients)
	}
	return s, err
}

func (s *Shop) Close() { s.store.close() }

// Grow preloads orders and jobs up to a size, which must be at least OrdersPerCustomer.
func (s *Shop) Grow(ctx context.Context, size int) error {
	from := s.Preloaded
	s.Preloaded = size
	return s.store.preload(ctx, from, size)
}

// firstNewOrder is above the ID of every preloaded order.
const firstNewOrder = 1_000_000_000

func (s *Shop) newOrder() order {
	return newOrder(firstNewOrder+int(s.inserted.Add(1)), s.Preloaded/OrdersPerCustomer)
}

// Purchase atomically takes one of the only item, inserts an order and enqueues a job.
func (s *Shop) Purchase(ctx context.Context, caller int) error {
	if err := s.store.purchase(ctx, caller, s.newOrder()); err != nil {
		s.failed.Add(1)
		return err
	}
	s.purchased.Add(1)
	return nil
}

// Insert inserts an order.
func (s *Shop) Insert(ctx context.Context, caller int) error {
	return s.store.insert(ctx, caller, s.newOrder())
}

// Job enqueues, claims and acknowledges a job.
func (s *Shop) Job(ctx context.Context, caller int) error { return s.store.job(ctx, caller) }

// View reads the item.
func (s *Shop) View(ctx context.Context, caller int) error {
	_, err := s.store.stock(ctx, caller)
	return err
}

// Query reads a page of a random customer's orders through an index.
func (s *Shop) Query(ctx context.Context, caller int) error {
	n, err := s.store.query(ctx, caller, customerName(rand.IntN(s.Preloaded/OrdersPerCustomer)))
	if err == nil && n != pageSize {
		return fmt.Errorf("a query returned %d orders instead of %d", n, pageSize)
	}
	return err
}

// Backfill builds another index without blocking writes.
func (s *Shop) Backfill(ctx context.Context) error { return s.store.backfill(ctx) }

// CheckStock verifies that the stock matches the purchases.
func (s *Shop) CheckStock(ctx context.Context) error {
	stock, err := s.store.stock(ctx, 0)
	sold, purchased, failed := int64(initialStock-stock), s.purchased.Load(), s.failed.Load()
	if err == nil && (sold < purchased || sold > purchased+failed) {
		return fmt.Errorf("%d items were sold in %d successful and %d failed purchases", sold, purchased, failed)
	}
	return err
}
