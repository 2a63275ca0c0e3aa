package blackbox

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

func TestIncrementEnforcesBoundsAndPreservesTheKeysTTL(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		ctx := t.Context()
		for want := range int64(2) {
			n, err := c.Increment(ctx, "n", 1, client.Max(2), client.WithTTL(3*time.Second))
			require.NoError(t, err)
			require.Equal(t, want+1, n)
			time.Sleep(time.Second)
		}
		_, err := c.Increment(ctx, "n", 1, client.Max(2))
		require.EqualValues(t, 2, requireError(t, err, client.NotApplied, client.ErrOutOfBounds).Value)
		require.InDelta(t, 1, requireError(t, err, client.NotApplied, client.ErrOutOfBounds).Remaining.Seconds(), 0.5)
		_, err = c.Increment(ctx, "n", -3, client.Min(0), client.WithIdempotencyKey("a"))
		require.EqualValues(t, 2, requireError(t, err, client.NotApplied, client.ErrOutOfBounds).Value)
		require.InDelta(t, 1, requireError(t, err, client.NotApplied, client.ErrOutOfBounds).Remaining.Seconds(), 0.5)
		for range 2 {
			n, err := c.Increment(ctx, "n", -2, client.Min(0), client.WithIdempotencyKey("b"))
			require.NoError(t, err)
			require.Zero(t, n)
		}
		time.Sleep(1500 * time.Millisecond)
		_, err = c.Get(ctx, "n")
		require.ErrorIs(t, err, client.ErrNotFound)
	})
}

func TestTouchRestartsATTLAndKeepLeasePreservesIt(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		ctx := t.Context()
		mustPut(t, c, "login", "a", client.WithTTL(3*time.Second))
		mustPut(t, c, "login", "b", client.KeepLease())
		put := mustPut(t, c, "login", "c", client.KeepLease(), client.WithIdempotencyKey("c"))
		for range 2 {
			time.Sleep(2 * time.Second)
			res, err := c.Touch(ctx, "login")
			require.NoError(t, err)
			require.Equal(t, client.TouchResult{Item: mustGet(t, c, "login"), TTL: 3 * time.Second}, res)
			require.Equal(t, put.Revision, res.Item.ModRevision)
		}
		time.Sleep(4 * time.Second)
		_, err := c.Touch(ctx, "login")
		requireError(t, err, client.NotApplied, client.ErrNotFound)
		_, err = c.Put(ctx, "login", nil, client.KeepLease())
		requireError(t, err, client.NotApplied, client.ErrNotFound)
		mustPut(t, c, "login", "")
		_, err = c.Touch(ctx, "login")
		requireError(t, err, client.NotApplied, client.ErrNoTTL)
	})
}

func TestPatchMergesFieldsAndRejectsInvalidInput(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		ctx, items := t.Context(), client.JSON[struct{ Stock int }](c, "items/")
		first := mustPut(t, c, "items/1", `{"stock":5,"old":1,"price":1.10}`)
		cache, err := c.Cache(ctx, client.Prefix("items/"))
		require.NoError(t, err)
		res, err := items.Patch(ctx, "1", map[string]any{"old": nil}, client.AddField("/stock", -3, client.Min(0)), client.IfRevision(first.Revision))
		require.NoError(t, err)
		require.Equal(t, client.PatchResult{Revision: first.Revision + 1, Version: 2, Sums: []int64{2}}, res)
		it, err := cache.Get(ctx, "items/1")
		require.NoError(t, err)
		require.Equal(t, `{"stock":2,"price":1.10}`, string(it.Value))

		mustPut(t, c, "text", "no JSON")
		for _, bad := range []struct {
			key, patch string
			opt        client.PatchOption
			want       error
		}{
			{"items/1", "", client.AddField("/stock", -3, client.Min(0)), client.ErrOutOfBounds},
			{"items/1", "", client.AddField("/price", 1), client.ErrNotANumber},
			{"items/1", "", client.AddField("stock", 1), client.ErrBadRequest},
			{"items/1", "{}", client.IfRevision(first.Revision), client.ErrConflict},
			{"items/1", "{", client.IfExists(), client.ErrBadRequest},
			{"items/2", "{}", client.WithIdempotencyKey("k"), client.ErrNotFound},
			{"text", "{}", client.IfExists(), client.ErrDocument},
		} {
			_, err := c.Patch(ctx, bad.key, []byte(bad.patch), bad.opt)
			requireError(t, err, client.NotApplied, bad.want)
		}
	})
}

// A transaction is sent as protobuf, or as JSON if it has an idempotency key.
func TestDocumentOperationsWorkWithAndWithoutAnIdempotencyKey(t *testing.T) {
	for _, keyed := range []bool{false, true} {
		alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
			ctx, q := t.Context(), c.Queue("q")
			commit := func(txn *client.Txn, key string) (client.TxnResult, error) {
				if keyed {
					return txn.Commit(ctx, client.WithIdempotencyKey(key))
				}
				return txn.Commit(ctx)
			}
			mustPut(t, c, "item", `{"price":19.90,"state":"new","stock":1}`)
			mustPut(t, c, "login", "7", client.WithTTL(time.Minute))
			mustPut(t, c, "cart", "", client.WithTTL(time.Minute))
			enqueue(t, q, "first")
			job := receive(t, q)
			res, err := commit(c.Txn().
				If(client.FieldOf("item", "/price").Equal(json.Number("1.99e1")), client.FieldOf("item", "/state").NotEqual(nil), client.FieldOf("login", "").Less(10)).
				Then(client.OpPatch("item", []byte(`{"state":"sold"}`), client.AddField("/stock", -1, client.Min(0))),
					client.OpTouch("login"), client.OpIncrement("rate", 1, client.Max(1), client.WithTTL(time.Minute)),
					q.OpEnqueue([]byte{0xff}, client.Delay(time.Hour)), job.OpDone(), client.OpPut("cart", nil, client.KeepLease())), "a")
			require.NoError(t, err)
			require.True(t, res.Succeeded)
			require.Equal(t, []client.OpResult{
				{Patch: &client.PatchResult{Revision: res.Revision, Version: 2, Sums: []int64{0}}},
				{Touch: &client.TouchResult{Item: mustGet(t, c, "login"), TTL: time.Minute}},
				{Add: &client.AddResult{Value: 1}},
				{Enqueue: &client.EnqueueResult{ID: fmt.Sprintf("%016x-%016x", res.Revision, 0)}},
				{},
				{Put: &client.PutResult{Revision: res.Revision, Version: 2}},
			}, res.Results)
			require.NotZero(t, mustGet(t, c, "cart").Lease)
			require.NotZero(t, mustGet(t, c, "rate").Lease)

			_, err = commit(c.Txn().Then(q.OpEnqueue(nil), client.OpIncrement("rate", 1, client.Max(1))), "b")
			require.EqualValues(t, 1, requireError(t, err, client.NotApplied, client.ErrOutOfBounds).Value)
			_, err = commit(c.Txn().If(client.FieldOf("item", "/a").Equal(make(chan int))), "c")
			requireError(t, err, client.NotApplied, client.ErrBadRequest)
			requireStats(t, q, client.QueueStats{Delayed: 1})
		})
	}
}

// loseResponse returns the error of a write that was applied, but whose caller left before the response.
func loseResponse(t *testing.T, cluster *trivettest.Cluster, write func(context.Context) error) error {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	lost := cluster.Fail(trivettest.AnyMember, trivettest.LoseAnswer(), trivettest.To("POST /v1/batch"))
	go func() {
		<-lost
		time.Sleep(time.Millisecond) // virtual: after the write is applied, and before the retry
		cancel()
	}()
	err := write(ctx)
	require.ErrorIs(t, err, client.ErrUnknown)
	time.Sleep(200 * time.Millisecond)
	return err
}

func TestResolveReturnsTheResultsOfPatchAndEnqueue(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		time.Sleep(2 * time.Second) // a new cluster delays writes until it has raised its feature level
		mustPut(t, c, "doc", "{}")
		res, err := c.Resolve(t.Context(), loseResponse(t, cluster, func(ctx context.Context) error {
			_, err := c.Patch(ctx, "doc", nil, client.AddField("/n", 4))
			return err
		}))
		require.NoError(t, err)
		require.Equal(t, []int64{4}, res.Patch.Sums)
		res, err = c.Resolve(t.Context(), loseResponse(t, cluster, func(ctx context.Context) error {
			_, err := c.Queue("q").Enqueue(ctx, nil)
			return err
		}))
		require.NoError(t, err)
		require.Equal(t, receive(t, c.Queue("q")).ID(), res.Enqueue.ID)
	})
}

func listedKeys(t *testing.T, items iter.Seq2[client.Item, error]) (keys []string) {
	t.Helper()
	for it, err := range items {
		require.NoError(t, err)
		keys = append(keys, it.Key)
	}
	return keys
}

// fillDocuments writes n documents such as d/0007 = {"n":7}, and returns their keys.
func fillDocuments(t *testing.T, c *client.Client, n int) (keys []string) {
	var ops []client.Op
	for i := range n {
		keys = append(keys, fmt.Sprintf("d/%04d", i))
		ops = append(ops, client.OpPut(keys[i], []byte(`{"n":`+strconv.Itoa(i)+`}`)))
	}
	for chunk := range slices.Chunk(ops, 500) {
		_, err := c.Txn().Then(chunk...).Commit(t.Context())
		require.NoError(t, err)
	}
	return keys
}

func TestListWithTheAfterOptionSurvivesCompaction(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		ctx, keys, all := t.Context(), fillDocuments(t, c, 1100), client.Prefix("d/")
		for _, opts := range [][]client.ListOption{{client.After("")}, {client.After(""), client.Reverse()}} {
			var got []string
			for it, err := range c.List(ctx, all, opts...) {
				require.NoError(t, err)
				if got = append(got, it.Key); len(got) == 1 {
					err := c.Compact(ctx, mustPut(t, c, "other", "").Revision)
					require.NoError(t, err)
				}
			}
			if len(opts) > 1 {
				slices.Reverse(got)
			}
			require.Equal(t, keys, got)
		}
		require.Equal(t, keys[6:8], listedKeys(t, c.List(ctx, all, client.After(keys[5]), client.Limit(2))))
		require.Equal(t, keys[:1], listedKeys(t, c.List(ctx, all, client.After("a"), client.Limit(1))))
		require.Equal(t, keys[:1], listedKeys(t, c.List(ctx, all, client.After(keys[1]), client.Reverse())))
		require.Empty(t, listedKeys(t, c.List(ctx, all, client.After("e"))))
		require.Empty(t, listedKeys(t, c.List(ctx, all, client.After("a"), client.Reverse())))
		var relative []string
		for doc, err := range client.JSON[struct{}](c, "d/").List(ctx, client.After("1098")) {
			require.NoError(t, err)
			relative = append(relative, doc.Key)
		}
		require.Equal(t, []string{"1099"}, relative)
	})
}
