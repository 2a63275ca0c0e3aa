package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"trivet/client"
)

type order struct {
	ID, Item, Status, Customer string
	Quantity, Mails            int
	// placed and confirmed are revisions.
	placed, confirmed uint64
}

// state is the shop's data, read from the keys and not from the indexes that are under test.
type state struct {
	stock  map[string]int    // by item
	emails map[string]string // by user ID, in lower case
	orders []order
	jobs   uint64 // in any state
}

func readState(ctx context.Context, c *client.Client) (state, error) {
	s := state{stock: map[string]int{}, emails: map[string]string{}}
	for item, err := range client.JSON[struct{ Stock int }](c, "items/").List(ctx) {
		if err != nil {
			return s, err
		}
		s.stock[item.Key] = item.Value.Stock
	}
	for user, err := range client.JSON[struct{ Email string }](c, "users/").List(ctx) {
		if err != nil {
			return s, err
		}
		s.emails[user.Key] = strings.ToLower(user.Value.Email)
	}
	for item, err := range c.List(ctx, client.Prefix("orders/")) {
		o := order{placed: item.CreateRevision, confirmed: item.ModRevision}
		if err := cmp.Or(err, json.Unmarshal(item.Value, &o)); err != nil {
			return s, err
		}
		s.orders = append(s.orders, o)
	}
	q, err := c.Queue("mail").Info(ctx)
	s.jobs = q.Ready + q.InFlight + q.Delayed + q.Blocked + q.Dead
	return s, err
}

// verify reports the first 20 violations. There must have been no orders before the load.
func verify(before, after state, seen observations) error {
	var violations []error
	check := func(ok bool, format string, args ...any) {
		if !ok && len(violations) < 20 {
			violations = append(violations, fmt.Errorf(format, args...))
		}
	}
	check(len(seen.orders) > 0 && seen.soldOut > 0 && seen.taken > 0, "the load did not contend for stock and addresses")

	left, missing := maps.Clone(before.stock), maps.Clone(seen.orders)
	for _, o := range after.orders {
		check(missing[o.ID], "order %s was refused, or is stored twice", o.ID)
		check(o.Status == "confirmed" && o.Mails == 1, "order %s is %s, after %d completed jobs", o.ID, o.Status, o.Mails)
		delete(missing, o.ID)
		left[o.Item] -= o.Quantity
	}
	check(len(missing) == 0, "%d acknowledged orders are lost", len(missing))
	for item, want := range left {
		check(want >= 0, "%s is oversold by %d", item, -want)
		check(after.stock[item] == want, "the stock of %s is %d, but the orders leave %d", item, after.stock[item], want)
	}
	check(after.jobs == 0, "%d jobs are left", after.jobs)
	latest := map[string]order{} // by customer
	for _, o := range slices.SortedFunc(slices.Values(after.orders), func(a, b order) int { return cmp.Compare(a.placed, b.placed) }) {
		check(o.confirmed >= latest[o.Customer].confirmed, "order %s was confirmed before %s", o.ID, latest[o.Customer].ID)
		latest[o.Customer] = o
	}

	used := map[string]bool{}
	for _, email := range after.emails {
		check(!used[email], "%s has several users", email)
		used[email] = true
	}
	for id, email := range seen.signUps {
		check(after.emails[id] == email, "the acknowledged user %s is lost", email)
	}
	return errors.Join(violations...)
}
