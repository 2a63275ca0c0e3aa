package blackbox

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// joinPool joins a pool over HTTP, like a service that does not use this client.
func joinPool(t testing.TB, endpoint, pool, id, address string) {
	t.Helper()
	req, err := http.NewRequestWithContext(within(t), http.MethodPut, endpoint+"/v1/pools/"+pool+"/instances/"+id,
		strings.NewReader(fmt.Sprintf(`{"address":%q}`, address)))
	require.NoError(t, err)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer http.DefaultClient.CloseIdleConnections()
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusCreated, resp.StatusCode, string(body))
}

// newPool creates a pool in the shared cluster.
func newPool(t testing.TB, s client.PoolSettings) (c *client.Client, pool *client.Pool, endpoint string) {
	t.Helper()
	urls := endpoints(t)
	c = open(t, client.Config{Endpoints: urls})
	pool = c.Pool("b")
	_, err := pool.Create(within(t), s)
	require.NoError(t, err)
	return c, pool, urls[0]
}

func TestPoolIsCreatedUpdatedAndDescribed(t *testing.T) {
	urls := endpoints(t)
	c, ctx := open(t, client.Config{Endpoints: urls}), within(t)
	pool := c.Pool("b")
	require.Equal(t, "b", pool.Name())
	_, err := pool.Describe(ctx)
	requireError(t, err, client.NotApplied, client.ErrPoolNotFound)

	want := client.PoolInfo{Name: "b",
		Partitions: 256, TTL: 10 * time.Second, Moves: 16, Settle: time.Second, Handover: 10 * time.Second}
	got, err := pool.Create(ctx, client.PoolSettings{})
	require.NoError(t, err)
	require.Equal(t, want, got)
	got, err = pool.Create(ctx, client.PoolSettings{Partitions: 256, TTL: time.Hour, Settle: -1, Handover: time.Minute, Moves: 3})
	require.NoError(t, err)
	want.TTL, want.Settle, want.Handover, want.Moves = time.Hour, 0, time.Minute, 3
	require.Equal(t, want, got)
	_, err = pool.Create(ctx, client.PoolSettings{Partitions: 2})
	requireError(t, err, client.NotApplied, client.ErrPoolConflict)
	all, err := c.Pools(ctx)
	require.NoError(t, err)
	require.Equal(t, []client.PoolInfo{want}, all)
	_, err = pool.Owner(ctx, "key")
	requireError(t, err, client.NotApplied, client.ErrPoolNotFound)

	joinPool(t, urls[0], "b", "h:1", "h:1")
	require.NoError(t, pool.Follow(ctx, "haproxy:1", 7, time.Minute))
	status, err := pool.Describe(ctx)
	require.NoError(t, err)
	want.InstanceCount, want.Owned = 1, 256
	require.Equal(t, want, status.PoolInfo)
	require.Equal(t, []client.PoolFollower{{ID: "haproxy:1", Revision: 7}}, status.Followers)
	in := status.Instances[0]
	require.NotZero(t, in.Token)
	require.NotZero(t, in.Lease)
	require.Greater(t, in.Remaining, time.Minute)
	in.Token, in.Lease, in.Remaining = 0, 0, 0
	require.Equal(t, client.PoolInstance{ID: "h:1", Address: "h:1", Weight: 1, State: client.InstanceReady, Owned: 256}, in)

	require.Len(t, status.Owners, 256)
	own, err := pool.Owner(ctx, "\xff\x00")
	require.NoError(t, err)
	require.Equal(t, "h:1", own.Address)
	own.Address = ""
	require.Equal(t, status.Owners[own.Partition], own)
	same, err := pool.PartitionOwner(ctx, own.Partition)
	require.NoError(t, err)
	require.Equal(t, own.Token, same.Token)

	requireError(t, pool.Delete(ctx, false), client.NotApplied, client.ErrPoolConflict)
	require.NoError(t, pool.Remove(ctx, "h:1"))
	requireError(t, pool.Remove(ctx, "h:1"), client.NotApplied, client.ErrPoolNotFound)
	require.NoError(t, pool.Unfollow(ctx, "haproxy:1"))
	require.NoError(t, pool.Unfollow(ctx, "haproxy:1"))
	require.NoError(t, pool.Delete(ctx, false))
	requireError(t, pool.Delete(ctx, false), client.NotApplied, client.ErrPoolNotFound)
	requireError(t, pool.Follow(ctx, "haproxy:1", 7, time.Minute), client.NotApplied, client.ErrPoolNotFound)

	for _, name := range []string{"", strings.Repeat("x", 65), "a/b", "a b"} {
		_, err := c.Pool(name).Create(ctx, client.PoolSettings{})
		requireError(t, err, client.NotApplied, client.ErrBadRequest)
	}
	requireError(t, pool.Follow(ctx, "f", 7, 0), client.NotApplied, client.ErrBadRequest)
}

func TestPartitionGuardRejectsAFormerOwnersWrites(t *testing.T) {
	c, pool, endpoint := newPool(t, client.PoolSettings{Partitions: 2})
	ctx := within(t)
	joinPool(t, endpoint, "b", "i", "h:1")
	own, err := pool.PartitionOwner(ctx, 1)
	require.NoError(t, err)
	held := client.WithOwnership("b", 1, own.Token)
	lock, err := c.Lock(ctx, "l")
	require.NoError(t, err)
	defer lock.Unlock(ctx)

	// In batches, in requests of their own, and in txns.
	_, err = c.Put(ctx, "k", []byte("1"), held, lock.Guard())
	require.NoError(t, err)
	_, err = c.Put(ctx, "k", []byte("2"), held, client.WithIdempotencyKey(rand.Text()))
	require.NoError(t, err)
	_, err = c.Add(ctx, "k", 1, held)
	require.NoError(t, err)
	_, err = c.Update(ctx, func(tx *client.Tx) error { return tx.Put("k", []byte("3")) }, held)
	require.NoError(t, err)

	joinPool(t, endpoint, "b", "i", "h:1") // after a restart it owns other partitions, though with the same id
	_, err = c.Put(ctx, "k", []byte("4"), held)
	requireError(t, err, client.NotApplied, client.ErrGuardFailed)
	_, err = c.Put(ctx, "k", []byte("4"), held, client.WithIdempotencyKey(rand.Text()))
	requireError(t, err, client.NotApplied, client.ErrGuardFailed)
	_, err = c.Txn().Then(client.OpPut("k", []byte("4"))).Commit(ctx, held)
	requireError(t, err, client.NotApplied, client.ErrGuardFailed)
	got, err := c.Get(ctx, "k")
	require.NoError(t, err)
	require.Equal(t, "3", string(got.Value))

	for _, wrong := range [][]client.PutOption{
		{client.WithOwnership("", 1, 7)}, {client.WithOwnership("b", -1, 7)}, {client.WithOwnership("b", 4096, 7)},
		{client.WithOwnership("b", 1, 0)}, {client.WithOwnership("b/c", 1, 7)}, {held, held},
	} {
		_, err = c.Put(ctx, "k", []byte("4"), wrong...)
		requireError(t, err, client.NotApplied, client.ErrBadRequest)
	}
}

// waitingRequests returns how many requests wait for locks and drains, according to the nodes'
// metrics.
func waitingRequests(t testing.TB, endpoints []string) (n int) {
	for _, url := range endpoints {
		resp, err := http.Get(url + "/metrics")
		require.NoError(t, err)
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		require.NoError(t, err)
		for line := range strings.Lines(string(body)) {
			if rest, ok := strings.CutPrefix(line, "trivet_http_lock_waits "); ok {
				count, err := strconv.Atoi(strings.TrimSpace(rest))
				require.NoError(t, err)
				n += count
			}
		}
	}
	http.DefaultClient.CloseIdleConnections()
	return n
}

// A call that waits for a drain goes on waiting if its node fails.
func TestDrainWaitSurvivesMemberFailure(t *testing.T) {
	cluster := trivettest.Start(t)
	c, ctx := cluster.Client(), within(t)
	pool := c.Pool("b")
	_, err := pool.Create(ctx, client.PoolSettings{Partitions: 4, Handover: 10 * time.Minute, TTL: time.Hour})
	require.NoError(t, err)
	joinPool(t, cluster.Endpoints()[0], "b", "i", "h:1")
	require.NoError(t, pool.Follow(ctx, "f", 1, time.Hour))
	status, err := pool.Drain(ctx, "i", 0)
	require.NoError(t, err)
	require.Equal(t, client.DrainStatus{ID: "i", State: client.InstanceDraining, Partitions: 4, WaitingFor: []string{"f"}}, status)
	require.False(t, status.Done())
	status, err = pool.Drain(ctx, "i", 5*time.Millisecond)
	require.NoError(t, err)
	require.False(t, status.Done())

	var wg sync.WaitGroup
	wg.Go(func() {
		var err error
		if status, err = pool.Drain(ctx, "i", time.Minute); err != nil {
			t.Error(err)
		}
	})
	require.Eventually(t, func() bool { return waitingRequests(t, cluster.Endpoints()) == 1 }, 30*time.Second, time.Millisecond)
	cluster.Kill(cluster.Leader())
	require.NoError(t, pool.Unfollow(ctx, "f"))
	require.NoError(t, pool.Remove(ctx, "i"))
	wg.Wait()
	require.True(t, status.Done())
	require.Equal(t, client.InstanceLeft, status.State)
	_, err = pool.Drain(ctx, "i", 0)
	requireError(t, err, client.NotApplied, client.ErrPoolNotFound)
}
