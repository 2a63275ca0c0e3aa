package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"time"

	"trivet/client"
)

const pageSize = 20

type user struct {
	Email string `json:"email"`
}

type login struct {
	Customer string `json:"customer"`
	Email    string `json:"email"`
}

type order struct {
	ID       string    `json:"id"`
	Customer string    `json:"customer"`
	Item     string    `json:"item"`
	Quantity int64     `json:"quantity"`
	Status   string    `json:"status"`
	Created  time.Time `json:"created"`
}

type mail struct {
	To    string `json:"to"`
	Order string `json:"order"` // the key under orders/
}

type shop struct {
	c      *client.Client
	users  client.View[user]
	logins client.View[login]
	orders client.View[order]
	mail   *client.Queue
	limit  int64 // requests per customer and minute
}

// openShop declares the indexes, which has no effect if they exist.
func openShop(ctx context.Context, c *client.Client, limit int64) (*shop, error) {
	_, err := c.CreateIndex(ctx, "email", client.IndexSpec{Prefix: "users/", Unique: true, Fields: []client.IndexField{
		{Field: "/email", Type: client.IndexText, FoldASCII: true},
	}})
	if err != nil {
		return nil, err
	}
	_, err = c.CreateIndex(ctx, "orders", client.IndexSpec{Prefix: "orders/", Fields: []client.IndexField{
		{Field: "/customer", Type: client.IndexText}, {Field: "/status", Type: client.IndexText}, {Field: "/created", Type: client.IndexTime},
	}})
	if err != nil {
		return nil, err
	}
	return &shop{c, client.JSON[user](c, "users/"), client.JSON[login](c, "logins/"), client.JSON[order](c, "orders/"), c.Queue("mail"), limit}, nil
}

// signUp fails with ErrNotUnique if the address is taken.
func (s *shop) signUp(ctx context.Context, email string) (id string, err error) {
	id = rand.Text()
	_, err = s.users.Put(ctx, id, user{email})
	return id, err
}

// logIn starts a session. A real shop would check a password here.
func (s *shop) logIn(ctx context.Context, email string) (token string, err error) {
	page, err := s.users.QueryPage(ctx, "email", client.Query{Where: client.Where("/email", "==", email)})
	if err != nil {
		return "", err
	}
	if len(page.Items) == 0 {
		return "", errNotLoggedIn
	}
	token, found := rand.Text(), page.Items[0]
	_, err = s.logins.Put(ctx, token, login{found.Key, found.Value.Email}, client.WithTTL(30*time.Minute))
	return token, err
}

// admit renews a session and counts a request against its customer's rate limit.
func (s *shop) admit(ctx context.Context, token string) (login, error) {
	session, err := s.logins.Touch(ctx, token)
	if errors.Is(err, client.ErrNotFound) {
		return login{}, errNotLoggedIn
	} else if err != nil {
		return login{}, err
	}
	_, err = s.c.Increment(ctx, "rate/"+session.Value.Customer, 1, client.Max(s.limit), client.WithTTL(time.Minute))
	if errors.Is(err, client.ErrOutOfBounds) {
		return login{}, errRateLimited
	}
	return session.Value, err
}

// buy takes the stock, stores the order and enqueues its mail, all or nothing. It fails with
// ErrOutOfBounds if the stock is too low. If the order exists, it changes nothing and returns false.
func (s *shop) buy(ctx context.Context, who login, id, item string, quantity int64) (placed bool, err error) {
	key := who.Customer + "/" + id
	job, err := json.Marshal(mail{who.Email, key})
	if err != nil {
		return false, err
	}
	_, err = s.c.Txn().Then(
		s.orders.OpInsert(key, order{id, who.Customer, item, quantity, "new", time.Now().UTC()}), // first, so that a repeat needs no stock
		client.OpPatch("items/"+item, nil, client.AddField("/stock", -quantity, client.Min(0))),
		s.mail.OpEnqueue(job, client.Group(who.Customer)),
	).Commit(ctx)
	if errors.Is(err, client.ErrKeyExists) {
		return false, nil
	}
	return err == nil, err
}

// history returns a page of a customer's orders with one status, newest first.
func (s *shop) history(ctx context.Context, who login, status, after string) (orders []order, next string, err error) {
	where := client.Where("/customer", "==", who.Customer).And("/status", "==", status)
	page, err := s.orders.QueryPage(ctx, "orders", client.Query{Where: where, Reverse: true, Limit: pageSize, After: after})
	orders = make([]order, len(page.Items))
	for i, doc := range page.Items {
		orders[i] = doc.Value
	}
	return orders, page.Next, err
}

// sendMail processes jobs until ctx is done, in order for each customer. A crash can repeat a mail, but
// the order is updated exactly once. A job that fails five times becomes a dead letter.
func (s *shop) sendMail(ctx context.Context, send func(mail) error) error {
	return s.mail.Work(ctx, func(ctx context.Context, job *client.Job) error {
		var m mail
		if err := json.Unmarshal(job.Value(), &m); err != nil {
			return client.Permanent(err)
		}
		if err := send(m); err != nil {
			return err
		}
		return job.Done(ctx, s.orders.OpPatch(m.Order, map[string]any{"status": "confirmed"}, client.AddField("/mails", 1)))
	}, client.Concurrency(4), client.Visibility(5*time.Second), client.MaxAttempts(5))
}
