package shop

import (
	"context"
	"math/rand/v2"
	"strconv"
	"time"
)

const (
	pageSize = 50
	// OrdersPerCustomer counts preloaded orders. Half of them are paid, which fills exactly one page.
	OrdersPerCustomer = 2 * pageSize
	initialStock      = 1_000_000_000
	jobPayload        = `{"template":"receipt","order":"0000000000"}`
)

// A store is the shop's data in one system. Orders have a unique index on the reference and an index
// on customer, status and time. The methods are safe for concurrent use; caller selects the client.
type store interface {
	// preload adds the orders numbered [from, to), and as many jobs.
	preload(ctx context.Context, from, to int) error
	// purchase atomically takes one of the only item, inserts the order and enqueues a mail.
	purchase(ctx context.Context, caller int, o order) error
	insert(ctx context.Context, caller int, o order) error
	// query fetches a customer's newest paid orders, up to pageSize, and returns their number.
	query(ctx context.Context, caller int, customer string) (int, error)
	// job enqueues a job, claims the oldest one and acknowledges it, all durably.
	job(ctx context.Context, caller int) error
	// backfill indexes the orders by total without blocking writes, and waits for the build.
	backfill(ctx context.Context) error
	stock(ctx context.Context, caller int) (int, error)
	close()
}

type order struct {
	ID        int       `json:"-"`
	Reference string    `json:"reference"`
	Customer  string    `json:"customer"`
	Status    string    `json:"status"`
	Created   time.Time `json:"created"`
	Total     int       `json:"total"`
}

func customerName(n int) string { return "c" + strconv.Itoa(n) }

func preloadedOrder(id int) order {
	return order{
		ID:        id,
		Reference: strconv.FormatUint(uint64(id)*0x9e3779b97f4a7c15, 36), // scattered, and unique because the factor is odd
		Customer:  customerName(id / OrdersPerCustomer),
		Status:    [...]string{"paid", "shipped"}[id%2],
		Created:   time.Unix(1_750_000_000+int64(id), 0).UTC(),
		Total:     id * 7919 % 100_000,
	}
}

// newOrder returns an order of a random customer. Queries do not select it.
func newOrder(id, customers int) order {
	o := preloadedOrder(id)
	o.Customer, o.Status = customerName(rand.IntN(customers)), "new"
	return o
}
