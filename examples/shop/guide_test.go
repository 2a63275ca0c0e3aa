package main

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"trivet/client"
	"trivet/trivettest"
)

// TestGuide runs the recipes of docs/sql.md in Go. The client's TestGoCodeInTheDocsIsQuotedFromTests checks that the
// page's Go code comes from here.
func TestGuide(t *testing.T) {
	t.Parallel()
	type User struct {
		Email string `json:"email"`
	}
	type Order struct {
		Customer string    `json:"customer"`
		Status   string    `json:"status"`
		Created  time.Time `json:"created"`
	}
	ctx, c := t.Context(), trivettest.Start(t, trivettest.Nodes(1)).Client()
	users := client.JSON[User](c, "users/")
	sales := client.JSON[Order](c, "sales/")
	stored := func(key string) string {
		item, err := c.Get(t.Context(), key)
		require.NoError(t, err)
		return string(item.Value)
	}

	_, err := c.Put(ctx, "items/mug", []byte(`{"stock":5}`))
	require.NoError(t, err)
	_, err = c.Txn().Then(
		sales.OpInsert("1", Order{Customer: "ann", Status: "paid", Created: time.Now()}),
		client.OpPatch("items/mug", nil, client.AddField("/stock", -3, client.Min(0))),
		c.Queue("mail").OpEnqueue([]byte(`{"order":1}`)),
	).Commit(ctx) // ErrOutOfBounds if fewer than three are left
	require.NoError(t, err)
	require.Equal(t, `{"stock":2}`, stored("items/mug"))

	_, err = c.Add(ctx, "rate/ann", 100)
	require.NoError(t, err)
	_, err = c.Increment(ctx, "rate/ann", 1, client.Max(100), client.WithTTL(time.Minute))
	limited := errors.Is(err, client.ErrOutOfBounds)
	require.True(t, limited)

	_, err = c.Put(ctx, "users/1", []byte(`{"email":"ann@example.com","phone":"555"}`))
	require.NoError(t, err)
	_, err = c.CreateIndex(ctx, "email", client.IndexSpec{Prefix: "users/", Unique: true, Fields: []client.IndexField{
		{Field: "/email", Type: client.IndexText, FoldASCII: true},
	}})
	require.NoError(t, err)
	_, err = users.Put(ctx, "2", User{Email: "Ann@example.com"}) // ErrNotUnique if the address is taken
	require.ErrorIs(t, err, client.ErrNotUnique)

	_, err = sales.Put(ctx, "2", Order{"ann", "paid", time.Now().Add(time.Second)})
	require.NoError(t, err)
	_, err = c.CreateIndex(ctx, "sales", client.IndexSpec{Prefix: "sales/", Fields: []client.IndexField{
		{Field: "/customer", Type: client.IndexText},
		{Field: "/status", Type: client.IndexText},
		{Field: "/created", Type: client.IndexTime},
	}})
	require.NoError(t, err)
	where := client.Where("/customer", "==", "ann").And("/status", "==", "paid").And("/created", ">=", time.Now().AddDate(0, -1, 0))
	query := client.Query{Where: where, Reverse: true, Limit: 1}
	page, err := sales.QueryPage(ctx, "sales", query)
	require.NoError(t, err)
	require.Equal(t, "2", page.Items[0].Key)
	query.After = page.Next // empty on the last page
	page, err = sales.QueryPage(ctx, "sales", query)
	require.NoError(t, err)
	require.Equal(t, "1", page.Items[0].Key)
	var keys []string
	for order, err := range sales.List(ctx, client.After("1"), client.Limit(50)) {
		require.NoError(t, err)
		keys = append(keys, order.Key)
	}
	require.Equal(t, []string{"2"}, keys)

	_, err = users.Patch(ctx, "1", map[string]any{"name": "Ann", "phone": nil}, client.AddField("/visits", 1))
	require.NoError(t, err)
	require.JSONEq(t, `{"email":"ann@example.com","name":"Ann","visits":1}`, stored("users/1"))

	const token = "f3a9"
	_, err = c.Put(ctx, "logins/"+token, []byte("ann"), client.WithTTL(30*time.Minute))
	require.NoError(t, err)
	session, err := c.Touch(ctx, "logins/"+token) // ErrNotFound once it has expired
	require.NoError(t, err)
	require.Equal(t, "ann", string(session.Item.Value))

	ctx, stop := context.WithCancel(ctx)
	defer stop()
	send := func([]byte) error { stop(); return nil }
	mail := c.Queue("mail")
	_, err = mail.Enqueue(ctx, []byte(`{"reminder":1}`), client.RunAt(time.Now().Add(24*time.Hour)), client.Group("ann"))
	require.NoError(t, err)
	err = mail.Work(ctx, func(ctx context.Context, job *client.Job) error {
		if err := send(job.Value()); err != nil {
			return err // retried with backoff
		}
		return job.Done(ctx, sales.OpPatch("1", map[string]any{"mailed": true}))
	}, client.Concurrency(8), client.MaxAttempts(5))
	require.NoError(t, err)
	require.Contains(t, stored("sales/1"), `"mailed":true`)
}

func TestGuideToListsAndSchemas(t *testing.T) {
	t.Parallel()
	type row = map[string]string
	ctx, c := t.Context(), trivettest.Start(t, trivettest.Nodes(1)).Client()
	users, sales := client.JSON[row](c, "users/"), client.JSON[row](c, "sales/")
	_, err := c.CreateIndex(ctx, "sales", client.IndexSpec{Prefix: "sales/", Fields: []client.IndexField{{Field: "/customer"}, {Field: "/status"}}})
	require.NoError(t, err)
	_, err = c.Txn().Then(users.OpPut("1", row{}), users.OpPut("2", row{"plan": "pro"}), sales.OpPut("1", row{})).Commit(ctx)
	require.NoError(t, err)
	for _, status := range []string{"sent", "new", "paid"} {
		order := row{"customer": "ann", "status": status}
		id, err := c.Add(ctx, "ids/sales", 1)
		require.NoError(t, err)
		_, err = sales.Put(ctx, fmt.Sprintf("%012d", id), order, client.IfAbsent())
		require.NoError(t, err)
	}

	anns := client.Where("/customer", "==", "ann")
	page, err := sales.QueryPage(ctx, "sales", client.Query{Where: anns, Count: true, Offset: 1, Limit: 20}) // page.Count
	require.NoError(t, err)
	require.EqualValues(t, 3, page.Count)
	require.Len(t, page.Items, 2)
	statuses := []string{"paid", "sent"}
	page, err = sales.QueryPage(ctx, "sales", client.Query{Where: anns.And("/status", "in", statuses), Reverse: true})
	require.NoError(t, err)
	require.Len(t, page.Items, 2)
	require.Equal(t, "000000000003", page.Items[0].Key)

	for _, want := range []bool{true, false} {
		res, err := c.Txn().If(client.FieldOf("sales/1", "/packer").IsNull()).
			Then(sales.OpPatch("1", map[string]any{"packer": "bob"})).Commit(ctx)
		require.NoError(t, err)
		require.Equal(t, want, res.Succeeded)
	}

	line := []byte("{}")
	for _, want := range []int{1, 0} { // the second child has no parent
		_, err = c.Txn().Then(sales.OpRequire("1"), client.OpPut("lines/1/mug", line)).Commit(ctx)
		require.Equal(t, want == 0, errors.Is(err, client.ErrNotFound), err)
		n, err := c.Count(ctx, client.Prefix("lines/"))
		require.NoError(t, err)
		require.EqualValues(t, want, n)
		_, err = c.Txn().Then(client.OpDelete("sales/1"), client.OpDeleteRange(client.Prefix("lines/1/"))).Commit(ctx)
		require.NoError(t, err)
	}

	n, err := users.PatchAll(ctx, map[string]any{"plan": "free"}, client.Where("/plan", "is_null"))
	require.NoError(t, err)
	require.EqualValues(t, 1, n)
	byKey, err := users.GetMany(ctx, []string{"1", "2", "3"}) // omits missing keys
	require.NoError(t, err)
	require.Len(t, byKey, 2)
	require.Equal(t, []string{"free", "pro"}, []string{byKey["1"].Value["plan"], byKey["2"].Value["plan"]})
}

func TestGuideToDocumentsThatAreDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trivettest.Start(t, trivettest.Nodes(1), trivettest.InMemory()).Client()
		ctx, stop := context.WithTimeout(t.Context(), 5*time.Minute)
		defer stop()
		invoices, ticks, mail := client.JSON[map[string]any](c, "invoices/"), c.Queue("ticks"), c.Queue("mail")
		require.NoError(t, c.DeclareIndex(ctx, "due", client.IndexSpec{Prefix: "invoices/", Fields: []client.IndexField{{Field: "/status"}, {Field: "/due", Type: client.IndexTime}}}))
		for id, in := range map[string]time.Duration{"soon": 2 * time.Minute, "later": time.Hour} {
			_, err := invoices.Put(ctx, id, map[string]any{"status": "open", "due": time.Now().Add(in)})
			require.NoError(t, err)
		}

		remind := func(ctx context.Context, _ *client.Job) error {
			due := client.Where("/status", "==", "open").And("/due", "<", time.Now())
			for invoice, err := range invoices.Query(ctx, "due", client.Query{Where: due}) {
				if err == nil {
					_, err = c.Txn().If(client.Unchanged(invoice.Item)).
						Then(invoices.OpPatch(invoice.Key, map[string]any{"status": "reminded"}), mail.OpEnqueue([]byte(invoice.Key))).Commit(ctx)
				}
				if err != nil {
					return err
				}
			}
			return nil
		}
		group, ctx := errgroup.WithContext(ctx)
		group.Go(func() error { return ticks.Every(ctx, time.Minute) })
		group.Go(func() error { return ticks.Work(ctx, remind) })
		require.NoError(t, group.Wait())

		job, err := mail.Receive(t.Context())
		require.NoError(t, err)
		require.Equal(t, "soon", string(job.Value()))
		stats, err := mail.Stats(t.Context())
		require.NoError(t, err)
		require.Zero(t, stats.Ready)
	})
}
