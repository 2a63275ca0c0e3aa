package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"time"

	"trivet/client"
)

type Order struct {
	ID       string    `json:"id"`
	Customer string    `json:"customer"`
	Created  time.Time `json:"created"`
	Mails    int       `json:"mails"`
	Currency string    `json:"currency,omitempty"`
}

type Page struct {
	Items []Order `json:"items"`
	Next  string  `json:"next,omitempty"`
}

type Account struct {
	Balance int `json:"balance"`
}

func cache(c *client.Client) {
	// need: cache
	prices := client.JSON[float64](c, "cache/")
	handle("GET /price/{id}", func(w http.ResponseWriter, r *http.Request) error {
		price, err := prices.Get(r.Context(), r.PathValue("id"))
		if err != nil {
			price.Value = rand.Float64()
			_, _ = prices.Put(r.Context(), r.PathValue("id"), price.Value, client.WithTTL(time.Minute), client.Evictable())
		}
		return respond(w, price.Value)
	})
	// need: none
}

func rateLimit(c *client.Client) {
	// need: rate
	handle("GET /limited/{key}", func(w http.ResponseWriter, r *http.Request) error {
		_, err := c.Increment(r.Context(), "rate/"+r.PathValue("key"), 1, client.Max(50), client.WithTTL(10*time.Minute))
		if errors.Is(err, client.ErrOutOfBounds) {
			w.WriteHeader(http.StatusTooManyRequests)
			return nil
		}
		return err
	})
	// need: none
}

func periodic(ctx context.Context, c *client.Client) {
	// need: periodic
	go func() { check(c.Queue("tick").Every(ctx, 2*time.Second)) }()
	tick := func(ctx context.Context, job *client.Job) error {
		return job.Done(ctx, client.OpAdd("ticks/"+string(job.Value()), 1))
	}
	go func() { check(c.Queue("tick").Work(ctx, tick)) }()
	// need: none
}

func orders(ctx context.Context, c *client.Client) {
	// need: jobs
	orders, mail := client.JSON[Order](c, "orders/"), c.Queue("mail")
	handle("POST /orders/{customer}/{id}", func(w http.ResponseWriter, r *http.Request) error {
		order := Order{ID: r.PathValue("id"), Customer: r.PathValue("customer"), Created: time.Now()}
		_, err := c.Txn().Then(orders.OpPut(order.ID, order), mail.OpEnqueue([]byte(order.ID))).Commit(r.Context())
		return err
	})
	send := func(ctx context.Context, job *client.Job) error {
		return job.Done(ctx, orders.OpPatch(string(job.Value()), nil, client.AddField("/mails", 1)))
	}
	go func() { check(mail.Work(ctx, send, client.Concurrency(4))) }()

	// need: pages
	_, err := c.CreateIndex(ctx, "orders", client.IndexSpec{Prefix: "orders/", Fields: []client.IndexField{
		{Field: "/customer", Type: client.IndexText}, {Field: "/created", Type: client.IndexTime}}})
	check(err)
	handle("GET /orders/{customer}", func(w http.ResponseWriter, r *http.Request) error {
		where := client.Where("/customer", "==", r.PathValue("customer"))
		found, err := orders.QueryPage(r.Context(), "orders", client.Query{Where: where, Reverse: true, Limit: 20, After: r.FormValue("after")})
		if err != nil {
			return err
		}
		page := Page{Next: found.Next}
		for _, item := range found.Items {
			page.Items = append(page.Items, item.Value)
		}
		return respond(w, page)
	})

	// need: migration
	handle("POST /migrate", func(w http.ResponseWriter, r *http.Request) error {
		_, err := orders.PatchAll(r.Context(), map[string]any{"currency": "EUR"}, client.Where("/currency", "is_null"))
		return err
	})
	// need: none
}

func transfers(c *client.Client) {
	// need: transfer
	accounts := client.JSON[Account](c, "accounts/")
	handle("POST /transfer/{from}/{to}", func(w http.ResponseWriter, r *http.Request) error {
		_, err := c.Update(r.Context(), func(tx *client.Tx) error {
			_, err := accounts.In(tx).Update(r.PathValue("from"), func(a *Account, _ bool) error { a.Balance--; return nil })
			if err == nil {
				_, err = accounts.In(tx).Update(r.PathValue("to"), func(a *Account, _ bool) error { a.Balance++; return nil })
			}
			return err
		})
		return err
	})
	// need: none
}
