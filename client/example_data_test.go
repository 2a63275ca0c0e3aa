package client_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log"
	"time"

	"trivet/client"
)

// Recipes for documents and queues. A test compares those in the manual with this file.

// Buy takes items from the stock, stores the order and enqueues its shipment, or does nothing.
func Buy(ctx context.Context, c *client.Client, order, item string, n int64) (sold bool, err error) {
	res, err := c.Txn().
		If(client.FieldOf("items/"+item, "/status").Equal("listed")).
		Then(
			client.OpPatch("items/"+item, nil, client.AddField("/stock", -n, client.Min(0))),
			client.OpPut("orders/"+order, []byte(item)),
			c.Queue("shipping").OpEnqueue([]byte(order)),
		).Commit(ctx, client.WithIdempotencyKey("order-"+order))
	if errors.Is(err, client.ErrOutOfBounds) {
		return false, nil // sold out; nothing was written
	}
	return res.Succeeded, err
}

// Relay publishes the events of a queue in commit order.
func Relay(ctx context.Context, q *client.Queue, publish func(id string, event []byte) error) error {
	return q.Work(ctx, func(_ context.Context, job *client.Job) error {
		return publish(job.ID(), job.Value()) // after an error, later events wait too
	}, client.Ordered(), client.MaxAttempts(0), client.Backoff(time.Second, time.Minute))
}

// Stock that is never oversold, with an outbox.
func Example_stock() {
	ctx, c, done := recipe()
	defer done()
	if _, err := c.Put(ctx, "items/lamp", []byte(`{"status":"listed","stock":3}`)); err != nil {
		log.Fatal(err)
	}
	run := rand.Text() // idempotency keys outlive the example's data
	for i, n := range []int64{2, 2, 1} {
		fmt.Println(Buy(ctx, c, fmt.Sprint(i, run), "lamp", n))
	}
	relaying, stop := context.WithCancel(ctx)
	defer stop()
	_ = Relay(relaying, c.Queue("shipping"), func(_ string, order []byte) error {
		fmt.Printf("ship order %c\n", order[0])
		if order[0] == '2' {
			stop()
		}
		return nil
	})
	// Output:
	// true <nil>
	// false <nil>
	// true <nil>
	// ship order 0
	// ship order 2
}

// LogIn starts a session that expires after 30 minutes without use.
func LogIn(ctx context.Context, c *client.Client, user string) (token string, err error) {
	token = rand.Text()
	_, err = c.Put(ctx, "logins/"+token, []byte(user), client.WithTTL(30*time.Minute))
	return token, err
}

// Authenticate returns the user of a session and renews it.
func Authenticate(ctx context.Context, c *client.Client, token string) (user string, err error) {
	res, err := c.Touch(ctx, "logins/"+token) // ErrNotFound once it has expired
	return string(res.Item.Value), err
}

// Login sessions with a sliding expiry.
func Example_loginSessions() {
	ctx, c, done := recipe()
	defer done()
	token, err := LogIn(ctx, c, "ann")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(Authenticate(ctx, c, token))
	_, err = Authenticate(ctx, c, "guess")
	fmt.Println(errors.Is(err, client.ErrNotFound))
	// Output:
	// ann <nil>
	// true
}

// Account is a user of a service.
type Account struct {
	Email  string `json:"email"`
	Credit int64  `json:"credit"`
}

// Accounts with unique e-mail addresses.
func Example_uniqueEmail() {
	ctx, c, done := recipe()
	defer done()
	_, err := c.CreateIndex(ctx, "email", client.IndexSpec{
		Prefix: "accounts/", Unique: true,
		Fields: []client.IndexField{{Field: "/email", FoldASCII: true}},
	})
	if err != nil {
		log.Fatal(err)
	}
	defer c.DropIndex(ctx, "email")
	accounts := client.JSON[Account](c, "accounts/")
	for id, email := range []string{"ann@example.com", "Ann@Example.com"} {
		_, err = accounts.Put(ctx, fmt.Sprint(id), Account{Email: email}, client.IfAbsent())
		if errors.Is(err, client.ErrNotUnique) {
			fmt.Println(email, "is taken")
		}
	}
	for doc, err := range accounts.Query(ctx, "email", client.Query{Where: client.Where("/email", "==", "ANN@example.com")}) {
		fmt.Println(doc.Key, doc.Value.Email, err)
	}
	// Output:
	// Ann@Example.com is taken
	// 0 ann@example.com <nil>
}

// A typed update and a job in one transaction.
func ExampleView_In() {
	ctx, c, done := recipe()
	defer done()
	accounts := client.JSON[Account](c, "accounts/")
	if _, err := accounts.Put(ctx, "7", Account{Email: "ann@example.com", Credit: 200}); err != nil {
		log.Fatal(err)
	}
	_, err := c.Update(ctx, func(tx *client.Tx) error {
		account, err := accounts.In(tx).Update("7", func(a *Account, exists bool) error {
			if !exists {
				return client.ErrNotFound
			}
			a.Credit += a.Credit / 10
			return nil
		})
		if err != nil {
			return err
		}
		return tx.Do(c.Queue("mail").OpEnqueue([]byte(account.Email)))
	})
	fmt.Println(err)
	doc, _ := accounts.Get(ctx, "7")
	stats, _ := c.Queue("mail").Stats(ctx)
	fmt.Println(doc.Value.Credit, stats.Ready)
	// Output:
	// <nil>
	// 220 1
}

// Parcel is a shipment that waits at a depot.
type Parcel struct {
	Depot   string    `json:"depot"`
	Due     time.Time `json:"due"`
	Carrier string    `json:"carrier,omitempty"`
}

// A transaction that reads nothing takes one request, and never conflicts.
func ExampleTx_Insert() {
	ctx, c, done := recipe()
	defer done()
	depots, parcels := client.JSON[struct{}](c, "depots/"), client.JSON[Parcel](c, "parcels/")
	if _, err := c.Txn().Then(depots.OpPut("oslo", struct{}{}), client.OpAdd("credit/ann", 100)).Commit(ctx); err != nil {
		log.Fatal(err)
	}
	const barcode, postage, insurance = "4711", 20, 5
	for _, p := range []Parcel{{Depot: "atlantis"}, {Depot: "oslo"}, {Depot: "oslo"}} {
		_, err := c.Update(ctx, func(tx *client.Tx) error {
			depots.In(tx).Require(p.Depot)    // or the update fails with ErrNotFound
			parcels.In(tx).Insert(barcode, p) // or with ErrKeyExists
			tx.Do(client.OpIncrement("credit/ann", -postage, client.Min(0)))
			tx.Do(client.OpIncrement("credit/ann", -insurance, client.Min(0)))
			return nil
		})
		fmt.Println("no depot:", errors.Is(err, client.ErrNotFound), "duplicate:", errors.Is(err, client.ErrKeyExists))
	}
	credit, err := c.Get(ctx, "credit/ann")
	fmt.Println(string(credit.Value), err)
	// Output:
	// no depot: true duplicate: false
	// no depot: false duplicate: false
	// no depot: false duplicate: true
	// 75 <nil>
}

// A payment that its caller may retry.
func ExampleUpdateOnce_payment() {
	ctx, c, done := recipe()
	defer done()
	accounts := client.JSON[Account](c, "accounts/")
	const user, idempotencyKey, amount = "7", "f3a9", 50
	for range 2 {
		once := client.Once{Prefix: "requests/" + user + "/", Key: idempotencyKey, Request: fmt.Sprint("pay in ", amount)}
		account, err := client.UpdateOnce(ctx, c, once, func(tx *client.Tx) (Account, error) {
			return accounts.In(tx).Update(user, func(a *Account, _ bool) error {
				a.Credit += amount
				return nil
			})
		})
		fmt.Println(account.Credit, err)
	}
	// Output:
	// 50 <nil>
	// 50 <nil>
}

// Select documents by their fields, and change all that match.
func ExampleWhere() {
	ctx, c, done := recipe()
	defer done()
	parcels, past := client.JSON[Parcel](c, "parcels/"), time.Now().Add(-time.Hour)
	for i, p := range []Parcel{{"oslo", past, "ship"}, {"oslo", past.AddDate(1, 0, 0), ""}, {"bergen", past, ""}} {
		if _, err := parcels.Put(ctx, fmt.Sprint(i), p); err != nil {
			log.Fatal(err)
		}
	}
	late := client.Where("/depot", "==", "oslo").And("/due", "<", time.Now())
	for parcel, err := range parcels.List(ctx, late) {
		fmt.Println(parcel.Key, err)
	}
	n, err := parcels.PatchAll(ctx, map[string]any{"carrier": "post"}, client.Where("/carrier", "is_null"))
	fmt.Println(n, err)
	// Output:
	// 0 <nil>
	// 2 <nil>
}
