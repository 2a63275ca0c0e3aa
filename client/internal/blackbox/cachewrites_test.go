package blackbox

import (
	"context"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
	"trivet/trivettest"
)

// After a write of its client outside its range, a cache does not ask the cluster, whatever
// happened to that write.
func TestCacheReadsStayLocalAfterWritesOutsideTheCachedRange(t *testing.T) {
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		c, ctx := open(t, cluster.Config()), t.Context()
		_, err := c.Put(ctx, "b/1", []byte("1"))
		require.NoError(t, err)
		var caches []*client.Cache
		for _, keys := range []client.KeyRange{client.Prefix("b/"), client.Key("b/1"), client.Between("b", "c")} {
			k, err := c.Cache(ctx, keys, client.WithMaxAge(time.Hour))
			require.NoError(t, err)
			defer k.Close()
			caches = append(caches, k)
		}
		keyed := client.WithIdempotencyKey
		for _, err := range []error{
			func() error { _, err := c.Put(ctx, "a/1", nil); return err }(),
			func() error { _, err := c.Put(ctx, "c", nil, keyed("1")); return err }(),
			func() error { _, err := c.Put(ctx, "c", make([]byte, 1<<20)); return err }(),
			func() error { _, err := c.Add(ctx, "n", 1); return err }(),
			func() error { _, err := c.Add(ctx, "n", 1, keyed("2")); return err }(),
			func() error { _, err := c.Delete(ctx, "c"); return err }(),
			func() error { _, err := c.Delete(ctx, "c", keyed("3")); return err }(),
			func() error { _, err := c.DeleteRange(ctx, client.Prefix("a/")); return err }(),
			func() error { _, err := c.DeleteRange(ctx, client.From("c"), keyed("4")); return err }(),
			func() error { _, err := c.LeaseGrant(ctx, time.Hour); return err }(),
			func() error { _, err := c.Lock(ctx, "b/1"); return err }(),
			func() error {
				_, err := c.Txn().If(client.Absent("b/1")).Then(client.OpPut("b/1", nil)).Else(client.OpGet("b/1"), client.OpPut("a/2", nil)).Commit(ctx)
				return err
			}(),
			func() error {
				_, err := c.Txn().If(client.Absent("b/1")).Then(client.OpPut("b/1", nil)).Else(client.OpDeleteRange(client.Prefix("a/"))).Commit(ctx, keyed("5"))
				return err
			}(),
		} {
			require.NoError(t, err)
		}
		for i := range 3 {
			cluster.Pause(i)
		}
		defer cluster.Heal()
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		for _, k := range caches {
			it, err := k.Get(short, "b/1")
			require.NoError(t, err)
			require.Equal(t, "1", string(it.Value))
		}
	})
}

// After any kind of write to the range, reads see it, even if the watch is late. That includes a
// write whose outcome only Resolve finds out.
func TestACacheSeesEachWriteOfItsClient(t *testing.T) {
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		cfg := cluster.Config()
		late := &lateWatches{dial: cfg.DialContext}
		cfg.DialContext = late.connect
		c, ctx := open(t, cfg), t.Context()
		_, err := c.Put(ctx, "k/0", []byte("0"))
		require.NoError(t, err)
		k, err := c.Cache(ctx, client.Prefix("k/"), client.WithMaxAge(time.Hour))
		require.NoError(t, err)
		defer k.Close()
		late.on.Store(true)
		keyed := client.WithIdempotencyKey
		lease, err := c.LeaseGrant(ctx, time.Hour)
		require.NoError(t, err)
		lock, err := c.Lock(ctx, "l")
		require.NoError(t, err)
		for i, step := range []struct {
			key, want string // empty if the key was deleted
			write     func() error
		}{
			{"k/1", "1", func() error { _, err := c.Put(ctx, "k/1", []byte("1")); return err }},
			{"k/1", "2", func() error { _, err := c.Put(ctx, "k/1", []byte("2"), keyed("1")); return err }},
			{"k/1", "3", func() error { _, err := c.Add(ctx, "k/1", 1); return err }},
			{"k/1", "4", func() error { _, err := c.Add(ctx, "k/1", 1, keyed("2")); return err }},
			{"k/1", "", func() error { _, err := c.Delete(ctx, "k/1"); return err }},
			{"k/1", "5", func() error { _, err := c.Txn().Then(client.OpPut("k/1", []byte("5"))).Commit(ctx); return err }},
			{"k/1", "", func() error { _, err := c.Delete(ctx, "k/1", keyed("3")); return err }},
			{"k/1", "6", func() error {
				_, err := c.Txn().If(client.Absent("k/0")).Else(client.OpAdd("k/1", 6)).Commit(ctx, keyed("4"))
				return err
			}},
			{"k/1", "", func() error { _, err := c.DeleteRange(ctx, client.From("k/1")); return err }},
			{"k/2", "7", func() error { _, err := c.Put(ctx, "k/2", []byte("7"), client.WithLease(lease.ID)); return err }},
			{"k/2", "", func() error { _, err := c.LeaseRevoke(ctx, lease.ID); return err }},
			{"k/3", "8", func() error { _, err := c.Put(ctx, "k/3", []byte("8"), client.WithLease(lock.Lease())); return err }},
			{"k/3", "", func() error { return lock.Unlock(ctx) }},
			{"k/0", "9", func() error {
				_, err := c.Update(ctx, func(tx *client.Tx) error { return tx.Put("k/0", []byte("9")) })
				return err
			}},
			{"k/0", "10", func() error {
				return resolved(t, cluster, c, func(ctx context.Context) error { _, err := c.Add(ctx, "k/0", 1); return err })
			}},
			{"k/0", "11", func() error {
				return resolved(t, cluster, c, func(ctx context.Context) error {
					_, err := c.Txn().Then(client.OpPut("other", nil), client.OpAdd("k/0", 1)).Commit(ctx)
					return err
				})
			}},
		} {
			require.NoError(t, step.write(), i)
			it, err := k.Get(ctx, step.key)
			if step.want == "" {
				require.ErrorIs(t, err, client.ErrNotFound, i)
				continue
			}
			require.NoError(t, err, i)
			require.Equal(t, step.want, string(it.Value), i)
		}
	})
}

// resolved loses all responses to a write, and requires Resolve to report it as applied.
func resolved(t *testing.T, cluster *trivettest.Cluster, c *client.Client, write func(context.Context) error) error {
	cluster.Fail(trivettest.AnyMember, trivettest.LoseAnswer(), trivettest.To("POST /v1/batch"), trivettest.Times(1000))
	short, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	err := write(short)
	requireError(t, err, client.Unknown)
	cluster.Heal()
	res, err := c.Resolve(t.Context(), err)
	require.True(t, res.Applied)
	return err
}

// In virtual time too, a cache that cannot be confirmed is not read beyond its maximum age.
func TestACacheIsNotReadBeyondItsMaxAge(t *testing.T) {
	longtest.Skip(t)
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		c, ctx := open(t, cluster.Config()), t.Context()
		k, err := c.Cache(ctx, client.Prefix("k/"), client.WithMaxAge(time.Second))
		require.NoError(t, err)
		defer k.Close()
		_, err = cluster.Client().Put(ctx, "k/1", nil) // a watch event does not confirm freshness
		require.NoError(t, err)
		time.Sleep(100 * time.Millisecond)
		for i := range 3 {
			cluster.Pause(i)
		}
		defer cluster.Heal()
		time.Sleep(time.Minute)
		require.GreaterOrEqual(t, k.Age(), time.Minute)
		require.Less(t, k.Age(), 2*time.Minute)
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err = k.Get(short, "k/1")
		requireError(t, err, client.NotApplied, client.ErrUnavailable)
	})
}

// laggingBody delays each read of a response.
type laggingBody struct{ io.ReadCloser }

func (b laggingBody) Read(p []byte) (int, error) {
	defer time.Sleep(5 * time.Millisecond)
	return b.ReadCloser.Read(p)
}

func TestACacheReadDoesNotWaitForLaterWrites(t *testing.T) {
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		c := open(t, client.Config{Endpoints: cluster.Endpoints(), Transport: transportFunc(func(r *http.Request) (*http.Response, error) {
			resp, err := cluster.Transport().RoundTrip(r)
			if err == nil && r.Method == http.MethodGet {
				resp.Body = laggingBody{resp.Body}
			}
			return resp, err
		})})
		cache, err := c.Cache(t.Context(), client.Prefix("k"))
		require.NoError(t, err)
		read := make(chan error, 1)
		for i := range 100 {
			_, err := c.Put(t.Context(), "k", nil)
			require.NoError(t, err)
			if i == 0 {
				go func() { _, err := cache.Get(t.Context(), "k"); read <- err }()
			}
			time.Sleep(time.Millisecond)
		}
		require.Len(t, read, 1)
		require.NoError(t, <-read)
	}, trivettest.Nodes(1))
}
