package main

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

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
	_, err = c.Txn().If(client.Absent("sales/1")).Then(
		client.OpPatch("items/mug", nil, client.AddField("/stock", -3, client.Min(0))),
		sales.OpPut("1", Order{Customer: "ann", Status: "paid", Created: time.Now()}),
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
	query := client.Query{Equal: []any{"ann", "paid"}, Start: time.Now().AddDate(0, -1, 0), Reverse: true, Limit: 1}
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

	page, err := sales.QueryPage(ctx, "sales", client.Query{Equal: []any{"ann"}, Count: true, Offset: 1, Limit: 20}) // page.Count
	require.NoError(t, err)
	require.EqualValues(t, 3, page.Count)
	require.Len(t, page.Items, 2)
	statuses := []string{"paid", "sent"}
	page, err = sales.QueryPage(ctx, "sales", client.Query{Equal: []any{"ann"}, In: client.AnyOf(statuses), Reverse: true})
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
		_, err = c.Txn().If(client.Exists("sales/1")).Then(client.OpPut("lines/1/mug", line)).Commit(ctx)
		require.NoError(t, err)
		n, err := c.Count(ctx, client.Prefix("lines/"))
		require.NoError(t, err)
		require.EqualValues(t, want, n)
		_, err = c.Txn().Then(client.OpDelete("sales/1"), client.OpDeleteRange(client.Prefix("lines/1/"))).Commit(ctx)
		require.NoError(t, err)
	}

	var batch []client.Op
	for user, err := range users.List(ctx, client.After("")) {
		require.NoError(t, err)
		batch = append(batch, client.OpTxn(c.Txn().If(client.Exists(user.Item.Key), client.FieldOf(user.Item.Key, "/plan").IsNull()).
			Then(users.OpPatch(user.Key, map[string]any{"plan": "free"}))))
		if len(batch) == 100 {
			_, err = c.Txn().Then(batch...).Commit(ctx)
			require.NoError(t, err)
			batch = nil
		}
	}
	_, err = c.Txn().Then(batch...).Commit(ctx)
	require.NoError(t, err)
	byKey, err := users.GetMany(ctx, []string{"1", "2", "3"}) // omits missing keys
	require.NoError(t, err)
	require.Len(t, byKey, 2)
	require.Equal(t, []string{"free", "pro"}, []string{byKey["1"].Value["plan"], byKey["2"].Value["plan"]})
}
