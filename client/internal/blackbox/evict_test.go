package blackbox

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

func TestEveryKindOfPutCanMarkAKeyAndEveryReadShowsIt(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		c, ctx := cluster.Client(), t.Context()
		_, err := c.Put(ctx, "batched", nil, client.Evictable(), client.WithTTL(time.Hour))
		require.NoError(t, err)
		_, err = c.Put(ctx, "alone", nil, client.Evictable(), client.WithIdempotencyKey("k"))
		require.NoError(t, err)
		_, err = c.Txn().Then(client.OpPut("txn", nil, client.Evictable())).Commit(ctx)
		require.NoError(t, err)

		listed := 0
		for item, err := range c.List(ctx, client.Prefix("")) {
			require.NoError(t, err)
			require.True(t, item.Evictable, item.Key)
			got, err := c.Get(ctx, item.Key)
			require.NoError(t, err)
			require.Equal(t, item, got)
			got, err = c.Get(ctx, item.Key, client.AtRevision(item.ModRevision))
			require.NoError(t, err)
			require.Equal(t, item, got)
			replaced, err := c.Put(ctx, item.Key, nil, client.WithPrev(), client.WithIdempotencyKey(item.Key))
			require.NoError(t, err)
			require.Equal(t, item, *replaced.Prev)
			got, err = c.Get(ctx, item.Key)
			require.NoError(t, err)
			require.False(t, got.Evictable)
			listed++
		}
		require.Equal(t, 3, listed)

		counts := client.JSON[int](c, "counts/")
		_, err = counts.Put(ctx, "a", 1, client.Evictable())
		require.NoError(t, err)
		_, err = counts.Update(ctx, "a", func(n *int, _ bool) error { *n++; return nil })
		require.NoError(t, err)
		doc, err := counts.Get(ctx, "a")
		require.NoError(t, err)
		require.True(t, doc.Item.Evictable)
	})
}

func TestWatchesAndCachesSeeAnEvictionAsADeletion(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		c, ctx := cluster.Client(), t.Context()
		cache, err := c.Cache(ctx, client.Prefix("cache/"))
		require.NoError(t, err)
		defer cache.Close()
		var last client.PutResult
		for i := range 3 {
			last, err = c.Put(ctx, fmt.Sprint("cache/", i), bytes.Repeat([]byte("x"), 100_000), client.Evictable())
			require.NoError(t, err)
		}
		synctest.Wait()
		require.Equal(t, []string{"cache/1", "cache/2"}, keysOf(t, cache, client.Prefix("cache/")))
		for frame, err := range c.Watch(ctx, client.Key("cache/0"), client.FromRevision(last.Revision), client.WithPrev()) {
			require.NoError(t, err)
			if len(frame.Events) > 0 {
				e := frame.Events[0]
				require.Equal(t, client.EventDelete, e.Type)
				require.True(t, e.Evicted && !e.Expired && e.Prev.Evictable)
				break
			}
		}
	}, trivettest.Quota(1<<20))
}
