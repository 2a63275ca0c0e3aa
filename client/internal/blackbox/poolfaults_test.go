package blackbox

import (
	"bytes"
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
	"trivet/trivettest"
)

// If the response to a rejoin is lost, the instance does not mistake its own entry for another process, even if
// its next attempts reach no member.
func TestRejoinSurvivesALostResponse(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	t.Run("the entry stays", func(t *testing.T) { rejoinWithALostResponse(t, false) })
	t.Run("the entry ends meanwhile", func(t *testing.T) { rejoinWithALostResponse(t, true) })
}

func rejoinWithALostResponse(t *testing.T, entryEnds bool) {
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		ctx := t.Context()
		c, g := gated(t, cluster)
		other := open(t, cluster.Config())
		p := pool(t, other, client.PoolSettings{Partitions: 4, TTL: time.Minute, Handover: 3 * time.Second})
		one := joined(t, c.Pool("b"), 1)
		// The first of these requests is the renewal that finds the instance removed.
		cluster.Fail(trivettest.AnyMember, trivettest.Delay(time.Millisecond), trivettest.To("PUT /v1/pools/b/instances/"))
		cluster.Fail(trivettest.AnyMember, trivettest.LoseAnswer(), trivettest.To("PUT /v1/pools/b/instances/"), trivettest.Times(100))
		require.NoError(t, p.Remove(ctx, one.ID()))
		time.Sleep(500 * time.Millisecond) // virtual time
		status, err := p.Describe(ctx)
		require.NoError(t, err)
		require.Len(t, status.Instances, 1, "the rejoin was applied")
		require.Zero(t, one.Token(), "its response was lost")
		g.close()
		cluster.Heal()
		time.Sleep(10 * time.Second) // virtual time
		if entryEnds {
			require.NoError(t, p.Remove(ctx, one.ID()))
		}
		g.open()
		time.Sleep(10 * time.Second) // virtual time
		require.NoError(t, one.Context().Err())
		require.Equal(t, []int{4}, owners(t, partitionKeys(4), one))
		status, err = p.Describe(ctx)
		require.NoError(t, err)
		require.Equal(t, one.Token(), status.Instances[0].Token)
	})
}

// If another instance has replaced this one, Leave does not remove it.
func TestLeaveDoesNotRemoveAReplacementInstance(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		ctx := t.Context()
		c, g := gated(t, cluster)
		p := pool(t, open(t, cluster.Config()), client.PoolSettings{Partitions: 4})
		one := joined(t, c.Pool("b"), 1)
		g.close() // the instance sees nothing of what follows
		two := joined(t, p, 1)
		g.open()
		require.NoError(t, one.Leave(ctx))
		time.Sleep(time.Second) // virtual time
		require.Equal(t, []int{4}, owners(t, partitionKeys(4), two))
		select {
		case <-two.Leaving():
			t.Error("it was drained")
		default:
		}
	})
}

// Work in the background starts again if the instance was without contact to the cluster for a
// while, and still owns the partition.
func TestAssignedYieldsPartitionsAgainAfterAnOutage(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		c, g := gated(t, cluster)
		pool(t, open(t, cluster.Config()), client.PoolSettings{Partitions: 4, TTL: time.Minute, Handover: 3 * time.Second})
		one := joined(t, c.Pool("b"), 1)
		token := one.Token()
		ctx, cancel := context.WithCancel(t.Context())
		began, ended := make(chan int, 10), make(chan int, 10)
		var all sync.WaitGroup
		all.Go(func() {
			for own := range one.Assigned(ctx) {
				began <- own.Partition()
				all.Go(func() {
					defer own.Done()
					<-own.Context().Done()
					ended <- own.Partition()
				})
			}
		})
		four := func(told <-chan int) {
			t.Helper()
			sum := 0
			for range 4 {
				sum += 1 << <-told
			}
			require.Equal(t, 15, sum)
		}
		four(began)
		g.close()
		four(ended)
		g.open()
		four(began)
		require.Equal(t, token, one.Token())
		cancel()
		all.Wait()
	})
}

// No other instance gets a partition before Done, even if the context of the work has ended.
func TestPartitionHandoverWaitsUntilTheOwnerCallsDone(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		p := pool(t, open(t, cluster.Config()), client.PoolSettings{Partitions: 1})
		one := joined(t, p, 1)
		ctx, sigterm := context.WithCancel(t.Context())
		defer sigterm()
		for own := range one.Assigned(ctx) {
			two := joined(t, p, 2)
			sigterm()
			<-own.Context().Done()
			left := make(chan error)
			go func() { left <- one.Leave(t.Context()) }()
			time.Sleep(5 * time.Second) // virtual time, in which the owner finishes its writes
			require.Equal(t, []int{0}, owners(t, []string{"k"}, two))
			own.Done()
			require.NoError(t, <-left)
			require.Equal(t, []int{1}, owners(t, []string{"k"}, two))
		}
	})
}

// If a live instance is removed from the pool, its partitions are reassigned. The instance notices at once, not
// only with its next renewal.
func TestInstanceNoticesItsRemovalFromThePoolAtOnce(t *testing.T) {
	t.Parallel()
	for name, take := range map[string]func(t *testing.T, c *client.Client, p *client.Pool){
		"removed":  func(t *testing.T, _ *client.Client, p *client.Pool) { require.NoError(t, p.Remove(t.Context(), "i1")) },
		"replaced": func(t *testing.T, _ *client.Client, p *client.Pool) { joined(t, p, 1) },
		"deleted with its pool": func(t *testing.T, _ *client.Client, p *client.Pool) {
			require.NoError(t, p.Delete(t.Context(), true))
		},
		"a backup is restored": func(t *testing.T, c *client.Client, _ *client.Pool) {
			var file bytes.Buffer
			require.NoError(t, c.SnapshotSave(t.Context(), &file, nil))
			_, err := c.SnapshotRestore(t.Context(), bytes.NewReader(file.Bytes()), nil)
			require.NoError(t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
				c := open(t, cluster.Config())
				p := pool(t, c, client.PoolSettings{Partitions: 4, TTL: time.Hour, Handover: 10 * time.Minute})
				one := joined(t, open(t, cluster.Config()).Pool("b"), 1)
				time.Sleep(time.Second) // virtual time
				own, ok := one.Owner(t.Context(), "k")
				require.True(t, ok)
				take(t, c, p)
				time.Sleep(time.Second) // virtual time
				require.Error(t, own.Context().Err())
			})
		})
	}
}

// A long drain does not delay a Leave with a shorter deadline.
func TestALongDrainDoesNotDelayLeave(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		p := pool(t, open(t, cluster.Config()), client.PoolSettings{Partitions: 1})
		one := joined(t, p, 1)
		require.NoError(t, p.Follow(t.Context(), "one-that-hangs", 1, time.Hour))
		drained := make(chan error)
		go func() { drained <- one.Drain(t.Context()) }()
		time.Sleep(time.Second) // virtual time
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		require.ErrorIs(t, one.Leave(ctx), context.DeadlineExceeded)
		require.Less(t, time.Since(began), 3*time.Second)
		<-drained
	})
}
