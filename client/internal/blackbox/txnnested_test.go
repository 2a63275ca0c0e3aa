package blackbox

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// A Txn has the same results in a batch and, with an idempotency key, as a JSON document.
func TestNestedTxnReturnsTheSameResultsOverProtobufAndJSON(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trivettest.Start(t, trivettest.InMemory()).Client()
		ctx := t.Context()
		for name, opts := range map[string][]client.TxnOption{"batch": nil, "alone": {client.WithIdempotencyKey("k")}} {
			a, b, n := name+"/a", name+"/b", name+"/n"
			res, err := c.Txn().
				Then(client.OpPut(a, []byte("1")), client.OpTxn(c.Txn().
					If(client.Absent(a)). // evaluated against the state before the outer transaction
					Then(client.OpAdd(n, 7), client.OpTxn(c.Txn().
						If(client.Exists(a)).
						Else(client.OpPut(b, []byte("2"), client.WithPrev()), client.OpRange(client.Prefix(name), client.KeysOnly())))))).
				Commit(ctx, opts...)
			require.NoError(t, err, name)
			require.True(t, res.Succeeded)
			inner := res.Results[1].Txn
			require.Equal(t, int64(7), inner.Results[0].Add.Value)
			innermost := inner.Results[1].Txn
			require.False(t, innermost.Succeeded)
			require.Equal(t, client.PutResult{Revision: res.Revision, Version: 1, Created: true}, *innermost.Results[0].Put)
			items := innermost.Results[1].Range.Items
			require.Len(t, items, 3)
			require.Nil(t, items[0].Value, "only keys were asked for")
			require.Equal(t, []uint64{res.Revision, res.Revision}, []uint64{inner.Revision, innermost.Revision})
		}

		// A read-only transaction accepts a freshness option, however deeply its reads are nested.
		read := c.Txn().Else(client.OpTxn(c.Txn().Then(client.OpGet("batch/a"))))
		_, err := c.Txn().Then(client.OpTxn(read)).Commit(ctx, client.Stale())
		require.NoError(t, err)
		_, err = c.Txn().Then(client.OpTxn(read.Else(client.OpDelete("x")))).Commit(ctx, client.Stale())
		requireError(t, err, client.NotApplied, client.ErrBadRequest)

		// OpTxn copies its transaction, so a transaction cannot contain itself.
		self := c.Txn().Then(client.OpAdd("self", 1))
		_, err = self.Else(client.OpTxn(self)).Commit(ctx)
		require.NoError(t, err)

		deep := c.Txn().Then(client.OpPut("deep", nil))
		for range 15 {
			deep = c.Txn().Then(client.OpTxn(deep))
		}
		_, err = deep.Commit(ctx)
		require.NoError(t, err)
		_, err = c.Txn().Then(client.OpTxn(deep)).Commit(ctx)
		require.Contains(t, requireError(t, err, client.NotApplied, client.ErrBadRequest).Detail, "16 deep")
		for _, op := range []client.Op{client.OpTxn(nil), client.OpTxn(c.Txn().Then(client.Op{})), client.OpTxn(c.Txn().If(client.Compare{}))} {
			_, err = c.Txn().Then(op).Commit(ctx)
			requireError(t, err, client.NotApplied, client.ErrBadRequest)
		}
	})
}

// What an inner transaction wrote is seen by the next read of a cache.
func TestNestedTxnWritesAreVisibleToTheNextRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := trivettest.Start(t, trivettest.InMemory())
		c := cluster.Client()
		cache, err := c.Cache(t.Context(), client.Prefix("cached/"))
		require.NoError(t, err)
		defer cache.Close()
		for i := range 20 {
			value := []byte{byte(i)}
			_, err := c.Txn().Then(client.OpTxn(c.Txn().Then(client.OpPut("cached/a", value)))).Commit(t.Context())
			require.NoError(t, err)
			item, err := cache.Get(t.Context(), "cached/a")
			require.NoError(t, err)
			require.Equal(t, value, item.Value)
		}
	})
}

func TestOpRangeSortsFiltersAndLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trivettest.Start(t, trivettest.InMemory()).Client()
		ctx := t.Context()
		var revisions []uint64
		for _, item := range []string{"a3", "b1", "c2", "a0"} {
			put, err := c.Put(ctx, "r/"+item[:1], []byte(item[1:]))
			require.NoError(t, err)
			revisions = append(revisions, put.Revision)
		}
		type options = []client.OpRangeOption
		for _, tt := range []struct {
			name    string
			options options
			keys    string
			more    bool
		}{
			{"none", nil, "abc", false},
			{"reverse", options{client.Reverse()}, "cba", false},
			{"by value", options{client.SortByValue()}, "abc", false},
			{"by value then", options{client.SortByValue(), client.AtRevision(revisions[2])}, "bca", false},
			{"the last changed", options{client.SortByModRevision(), client.Reverse(), client.Limit(1)}, "a", true},
			{"by version", options{client.SortByVersion()}, "bca", false},
			{"by creation", options{client.SortByCreateRevision(), client.Reverse()}, "cba", false},
			{"the later sort counts", options{client.SortByValue(), client.SortByModRevision()}, "bca", false},
			{"changed since", options{client.MinModRevision(revisions[2])}, "ac", false},
			{"changed until", options{client.MaxModRevision(revisions[2])}, "bc", false},
			{"created since", options{client.MinCreateRevision(revisions[1]), client.Limit(1)}, "b", true},
			{"created until", options{client.MaxCreateRevision(revisions[1])}, "ab", false},
			{"from no revision on", options{client.MinModRevision(0)}, "abc", false},
			{"all", options{client.Limit(1), client.NoLimit()}, "abc", false},
			{"the later limit counts", options{client.NoLimit(), client.Limit(1)}, "a", true},
		} {
			for form, opts := range map[string][]client.TxnOption{"batch": nil, "alone": {client.WithIdempotencyKey("k")}} {
				res, err := c.Txn().Then(client.OpRange(client.Prefix("r/"), tt.options...)).Commit(ctx, opts...)
				require.NoError(t, err, "%s, %s", tt.name, form)
				keys := ""
				for _, it := range res.Results[0].Range.Items {
					keys += it.Key[2:]
				}
				require.Equal(t, tt.keys, keys, "%s, %s", tt.name, form)
				require.Equal(t, tt.more, res.Results[0].Range.More, "%s, %s", tt.name, form)
				require.EqualValues(t, 3, res.Results[0].Range.Count, "%s, %s", tt.name, form)
			}
		}
		for says, opts := range map[string]options{
			"AtRevision requires a revision of at least 1":        {client.AtRevision(0)},
			"require a revision of at least 1":                    {client.MaxModRevision(0)},
			"MinModRevision is greater than MaxModRevision":       {client.MinModRevision(3), client.MaxModRevision(2)},
			"MinCreateRevision is greater than MaxCreateRevision": {client.MinCreateRevision(3), client.MaxCreateRevision(2)},
			"Limit must be at least 1":                            {client.Limit(0)},
			"MaxModRevision and MaxCreateRevision require a rev":  {client.MaxCreateRevision(0)},
		} {
			_, err := c.Txn().Then(client.OpRange(client.All(), opts...)).Commit(ctx)
			require.Contains(t, requireError(t, err, client.NotApplied, client.ErrBadRequest).Detail, says)
		}
		// In a Txn that writes, too.
		_, err := c.Txn().Then(client.OpAdd("n", 1), client.OpRange(client.All(), client.AtRevision(revisions[3]+9))).Commit(ctx)
		requireError(t, err, client.NotApplied, client.ErrFutureRevision)
	})
}
