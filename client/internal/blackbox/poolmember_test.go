package blackbox

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
	"trivet/trivettest"
)

// pool creates a pool as soon as the cluster supports pools.
func pool(t *testing.T, c *client.Client, s client.PoolSettings) *client.Pool {
	t.Helper()
	p := c.Pool("b")
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_, err := p.Create(ctx, s)
	require.NoError(t, err)
	return p
}

func joined(t *testing.T, p *client.Pool, n int) *client.PoolMember {
	t.Helper()
	m, err := p.Join(t.Context(), client.Instance{Address: fmt.Sprintf("10.0.0.%d:80", n), ID: fmt.Sprint("i", n)})
	require.NoError(t, err)
	return m
}

// owners returns how many partitions each member owns. keys has one key for each partition.
func owners(t *testing.T, keys []string, members ...*client.PoolMember) (counts []int) {
	t.Helper()
	for _, m := range members {
		n := 0
		for _, key := range keys {
			if own, ok := m.Owner(t.Context(), key); ok {
				own.Done()
				n++
			}
		}
		counts = append(counts, n)
	}
	return counts
}

// partitionKeys returns one key for each of this many partitions.
func partitionKeys(partitions int) []string {
	keys := make([]string, partitions)
	for i, left := 0, partitions; left > 0; i++ {
		key := fmt.Sprint("cart-", i)
		if p := client.PartitionOf(key, partitions); keys[p] == "" {
			keys[p] = key
			left--
		}
	}
	return keys
}

func TestPartitionOfMatchesHAProxyCRC32(t *testing.T) {
	// As HAProxy's crc32,mod(256) does: the check value of CRC-32 is cbf43926.
	require.Equal(t, 0x26, client.PartitionOf("123456789", 256))
}

func TestPartitionsAreHandedOverAsInstancesJoinAndLeave(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		c := open(t, cluster.Config())
		p := pool(t, c, client.PoolSettings{Partitions: 8, TTL: 5 * time.Second})
		keys := partitionKeys(8)
		one := joined(t, p, 1)
		require.Equal(t, []int{8}, owners(t, keys, one), "at once")

		// Every partition is in use when another instance joins.
		var busy []*client.Ownership
		for _, key := range keys {
			own, ok := one.Owner(t.Context(), key)
			require.True(t, ok)
			busy = append(busy, own)
		}
		two := joined(t, p, 2)
		time.Sleep(4 * time.Second) // virtual time
		require.Equal(t, []int{4, 0}, owners(t, keys, one, two), "four are asked for, and in use")
		ctx := t.Context()
		for _, own := range busy {
			require.NoError(t, own.Context().Err())
			_, err := c.Put(ctx, keys[own.Partition()], nil, own.Guard())
			require.NoError(t, err, "until it is released, it is its owner's")
			own.Done()
			require.Error(t, own.Context().Err())
		}
		time.Sleep(time.Second) // virtual time
		require.Equal(t, []int{4, 4}, owners(t, keys, one, two))
		failed := 0
		for _, own := range busy {
			if _, err := c.Put(ctx, keys[own.Partition()], nil, own.Guard()); err != nil {
				require.ErrorIs(t, err, client.ErrGuardFailed)
				failed++
			}
		}
		require.Equal(t, 4, failed)

		// One ownership ends with its context, the other is never done.
		request, responded := context.WithCancel(ctx)
		var mine []string
		for _, key := range keys {
			if own, ok := two.Owner(request, key); ok {
				mine = append(mine, key)
				require.Equal(t, client.PartitionOf(key, 8), own.Partition())
			}
		}
		forgotten, ok := two.Owner(ctx, mine[0])
		require.True(t, ok)
		began := time.Now()
		left := make(chan error)
		go func() { left <- two.Leave(ctx) }()
		<-two.Leaving()
		responded()
		require.NoError(t, <-left)
		require.Error(t, forgotten.Context().Err())
		require.Greater(t, time.Since(began), 8*time.Second, "a handover")
		synctest.Wait()
		require.Equal(t, []int{8, 0}, owners(t, keys, one, two))
		require.ErrorIs(t, context.Cause(two.Context()), context.Canceled)
		require.NoError(t, one.Leave(ctx))
		status, err := p.Describe(ctx)
		require.NoError(t, err)
		require.Empty(t, status.Instances)
	})
}

// An instance that is partitioned or suspended stops using its partitions before others get them, and rejoins
// by itself.
func TestIsolatedInstanceStopsUsingItsPartitions(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, handover := range []time.Duration{2 * time.Second, 20 * time.Second} {
		inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
			ctx := t.Context()
			c, g := gated(t, cluster)
			other := open(t, cluster.Config())
			p := pool(t, other, client.PoolSettings{Partitions: 4, TTL: 6 * time.Second, Handover: handover})
			keys := partitionKeys(4)
			one := joined(t, c.Pool("b"), 1)
			token := one.Token()
			own, ok := one.Owner(ctx, keys[0])
			require.True(t, ok)
			_ = joined(t, p, 2)
			third := joined(t, p, 3)
			g.close()
			var taken sync.WaitGroup
			until, stop := context.WithTimeout(ctx, 12*time.Second)
			taken.Go(func() {
				for theirs := range third.Assigned(until) {
					if theirs.Partition() == own.Partition() && own.Context().Err() == nil {
						t.Error("two own a partition")
					}
					if _, ok := one.Owner(ctx, keys[theirs.Partition()]); ok {
						t.Error("two own a partition")
					}
					defer theirs.Done()
				}
			})
			<-own.Context().Done()
			time.Sleep(10 * time.Second) // virtual time
			require.Equal(t, []int{0}, owners(t, keys, one))
			_, err := other.Put(ctx, "k", nil, own.Guard())
			require.ErrorIs(t, err, client.ErrGuardFailed)
			stop()
			taken.Wait()
			g.open()
			time.Sleep(10 * time.Second) // virtual time
			require.Greater(t, one.Token(), token)
			require.NotEqual(t, []int{0}, owners(t, keys, one))
			require.NoError(t, one.Context().Err())
		})
	}
}

func TestInstanceIsReplacedByAnotherAtItsAddress(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		ctx := t.Context()
		c := open(t, cluster.Config())
		p := pool(t, c, client.PoolSettings{Partitions: 4})
		one := joined(t, p, 1)
		_, err := p.Join(ctx, client.Instance{ID: "i1", Address: "10.0.0.2:80"})
		require.ErrorIs(t, err, client.ErrPoolConflict)
		require.ErrorContains(t, err, "10.0.0.1:80")
		two, err := p.Join(ctx, client.Instance{Address: "10.0.0.1:80"})
		require.NoError(t, err, "a restart waits for no ttl")
		require.Equal(t, "10.0.0.1:80", two.ID())
		<-one.Context().Done()
		require.ErrorIs(t, context.Cause(one.Context()), client.ErrPoolConflict)
		require.ErrorContains(t, context.Cause(one.Context()), "a unique address and ID")
		require.NoError(t, one.Leave(ctx), "there is nothing to leave")
		require.Equal(t, []int{4}, owners(t, partitionKeys(4), two))

		for _, address := range []string{":80", "0.0.0.0:80", "[::]:80"} {
			_, err = p.Join(ctx, client.Instance{Address: address})
			require.ErrorContains(t, err, "is a wildcard")
		}
		for _, address := range []string{"", "h", "h:0", "h:x"} {
			_, err = p.Join(ctx, client.Instance{Address: address})
			require.ErrorContains(t, err, "is not HOST:PORT")
		}
		_, err = c.Pool("none").Join(ctx, client.Instance{Address: "h:1"})
		require.ErrorIs(t, err, client.ErrPoolNotFound)
	})
}

// One pool is deleted while it has instances; in another, somebody else drains an instance.
func TestInstanceNoticesPoolDeletionAndAnExternalDrain(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		ctx := t.Context()
		c := open(t, cluster.Config())
		p := pool(t, c, client.PoolSettings{Partitions: 4})
		one := joined(t, p, 1)
		own, ok := one.Owner(ctx, "k")
		require.True(t, ok)
		require.NoError(t, p.Delete(ctx, true))
		<-own.Context().Done()
		require.NoError(t, one.Context().Err())
		time.Sleep(10 * time.Second) // virtual time
		pool(t, c, client.PoolSettings{Partitions: 6})
		time.Sleep(10 * time.Second) // virtual time
		require.Equal(t, []int{6}, owners(t, partitionKeys(6), one), "it joins the one that comes in its place")

		health := func() int {
			w := httptest.NewRecorder()
			one.Healthz().ServeHTTP(w, httptest.NewRequest("GET", "/healthz", nil))
			return w.Code
		}
		require.Equal(t, http.StatusOK, health())
		_, err := p.Drain(ctx, "i1", 0)
		require.NoError(t, err)
		<-one.Leaving()
		require.Equal(t, http.StatusNotFound, health())
		require.NoError(t, one.Drain(ctx))
		require.NoError(t, one.Leave(ctx))
	})
}

// A drain waits for the followers of the pool.
func TestDrainWaitsForLoadBalancersThatFollowThePool(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		ctx := t.Context()
		c := open(t, cluster.Config())
		p := pool(t, c, client.PoolSettings{Partitions: 4})
		one, two := joined(t, p, 1), joined(t, p, 2)
		require.NoError(t, p.Follow(ctx, "haproxy", c.Revision(), time.Hour))
		drained := make(chan error, 1)
		go func() { drained <- one.Drain(ctx) }()
		time.Sleep(5 * time.Second) // virtual time
		require.Empty(t, drained)
		require.Equal(t, []int{0, 4}, owners(t, partitionKeys(4), one, two))
		require.NoError(t, p.Follow(ctx, "haproxy", c.Revision(), time.Hour))
		require.NoError(t, <-drained)
		require.NoError(t, one.Leave(ctx))

		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		require.ErrorIs(t, two.Leave(short), context.DeadlineExceeded)
		status, err := p.Describe(ctx)
		require.NoError(t, err)
		require.Empty(t, status.Instances, "it has left all the same")
	})
}
