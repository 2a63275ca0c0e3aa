package blackbox

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
	"trivet/trivettest"
)

// A running client follows a cluster that is recovered from one member. Its reads, caches and watches show the
// recovered state, although the revisions that they knew are gone.
func TestClientFollowsAClusterRecovery(t *testing.T) {
	longtest.Skip(t)
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		ctx := t.Context()
		survivor := (cluster.Leader() + 1) % 3
		others := []int{(survivor + 1) % 3, (survivor + 2) % 3}
		c := open(t, cluster.Config())
		_, err := c.Put(ctx, "k/kept", []byte("old"))
		require.NoError(t, err)
		cache, err := c.Cache(ctx, client.Prefix("k/"))
		require.NoError(t, err)
		defer cache.Close()
		time.Sleep(time.Second)
		cluster.Partition([]int{survivor}, others)
		for range 10 {
			_, err = c.Put(ctx, "k/lost", []byte("lost"))
			require.NoError(t, err)
		}
		_, err = cache.Get(ctx, "k/lost")
		require.NoError(t, err)

		type told struct {
			frames []client.WatchFrame
			err    error
		}
		watch := func(opts ...client.WatchOption) (began chan struct{}, end chan told) {
			began, end = make(chan struct{}), make(chan told, 1)
			go func() {
				var all told
				for f, err := range c.Watch(ctx, client.Prefix("k/"), opts...) {
					if all.err = err; err != nil {
						break
					}
					if f.Kind == client.FrameSynced && len(all.frames) == 0 {
						close(began)
					}
					all.frames = append(all.frames, f)
					if len(f.Events) > 0 && f.Events[0].Item.Key == "k/new" {
						break
					}
				}
				end <- all
			}()
			return began, end
		}
		began, resyncs := watch(client.WithResync())
		<-began
		began, ends := watch(client.WithPrev()) // in another group
		<-began
		began, shares := watch(client.WithResync())
		<-began
		time.Sleep(time.Second)
		before := c.Revision()

		cluster.Recover(survivor)
		it, err := c.Get(ctx, "k/kept")
		require.NoError(t, err)
		require.Equal(t, "old", string(it.Value))
		_, err = c.Get(ctx, "k/lost", client.Stale())
		require.ErrorIs(t, err, client.ErrNotFound, "and it does not wait for a revision that is gone")
		require.Greater(t, c.Revision(), before)
		_, err = cache.Get(ctx, "k/lost")
		require.ErrorIs(t, err, client.ErrNotFound)
		time.Sleep(10 * time.Second) // so that the watches must find out without any other call
		_, err = c.Put(ctx, "k/new", []byte("new"))
		require.NoError(t, err)
		it, err = cache.Get(ctx, "k/new")
		require.NoError(t, err)
		require.Equal(t, "new", string(it.Value))

		require.ErrorIs(t, (<-ends).err, client.ErrCompacted)
		for _, ch := range []chan told{resyncs, shares} {
			all := <-ch
			require.NoError(t, all.err)
			var kinds []client.FrameKind
			for _, f := range all.frames {
				kinds = append(kinds, f.Kind)
			}
			require.Equal(t, []client.FrameKind{client.FrameSynced, client.FrameReset, client.FrameItems, client.FrameSynced, client.FrameChange}, kinds)
			require.Len(t, all.frames[2].Items, 1)
			require.Equal(t, "k/kept", all.frames[2].Items[0].Key)
		}
	})
}

// IDs and fencing tokens that the lost members issued are not issued again after a recovery.
func TestIDsAreNotReusedAfterARecovery(t *testing.T) {
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		ctx := t.Context()
		survivor := (cluster.Leader() + 1) % 3
		c := open(t, cluster.Config())
		_, err := c.Put(ctx, "k", nil)
		require.NoError(t, err)
		time.Sleep(time.Second)
		cluster.Partition([]int{survivor}, []int{(survivor + 1) % 3, (survivor + 2) % 3})
		leases := map[uint64]bool{}
		for range 10 {
			lease, err := c.LeaseGrant(ctx, time.Hour)
			require.NoError(t, err)
			leases[lease.ID] = true
		}
		lock, err := c.Lock(ctx, "l", client.WithTTL(time.Hour))
		require.NoError(t, err)
		cluster.Recover(survivor)
		for range 10 {
			lease, err := c.LeaseGrant(ctx, time.Hour)
			require.NoError(t, err)
			require.False(t, leases[lease.ID])
		}
		other, err := open(t, cluster.Config()).Lock(ctx, "l")
		require.NoError(t, err)
		require.Greater(t, other.Token(), lock.Token())
		_, err = c.Put(ctx, "k", nil, lock.Guard())
		requireError(t, err, client.NotApplied, client.ErrGuardFailed)
	})
}

// If all nodes belong to another cluster that was not recovered from the client's own, a call fails
// at once, and the error says what to do.
func TestResponsesFromAnotherClusterAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, id, from := newFake(), "c1", ""
		s := &script{sessions: true, respond: func(r *http.Request, _ int) (*http.Response, error) {
			resp := f.respond(r)
			resp.Header.Set("Trivet-Cluster", id)
			if from != "" {
				resp.Header.Set("Trivet-Recovered-From", from)
			}
			return resp, nil
		}}
		c := s.open(t, "n1", "n2")
		defer c.Close()
		_, err := c.Put(t.Context(), "k", nil)
		require.NoError(t, err)
		id, from = "c3", "c0, c2"
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = c.Get(ctx, "k")
		e := requireError(t, err, client.NotApplied, client.ErrUnavailable)
		require.Equal(t, "wrong_cluster", e.Code)
		require.ErrorContains(t, err, "open a new client")
		require.Zero(t, time.Since(began))
		from = "c0, c1, c2"
		_, err = c.Get(ctx, "k")
		require.NoError(t, err)
		id, from = "c1", "" // one of the lost members is back
		_, err = c.Get(ctx, "k")
		requireError(t, err, client.NotApplied, client.ErrUnavailable)
	})
}

// A recovery may undo a handover. The former owner must then serve the partition again, with a
// fencing token above that of the lost owner.
func TestPartitionOwnerResumesIfARecoveryUndoesItsHandover(t *testing.T) {
	longtest.Skip(t)
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		survivor := (cluster.Leader() + 1) % 3
		p := pool(t, open(t, cluster.Config()), client.PoolSettings{Partitions: 4, TTL: time.Minute})
		keys := partitionKeys(4)
		one := joined(t, p, 1)
		time.Sleep(time.Second)
		cluster.Partition([]int{survivor}, []int{(survivor + 1) % 3, (survivor + 2) % 3})
		otherClient := open(t, cluster.Config())
		two := joined(t, otherClient.Pool("b"), 2)
		time.Sleep(30 * time.Second)
		require.Equal(t, []int{2, 2}, owners(t, keys, one, two))
		lost := map[string]uint64{}
		for _, key := range keys {
			if own, ok := two.Owner(t.Context(), key); ok {
				lost[key] = own.Token()
				own.Done()
			}
		}
		otherClient.Close()

		cluster.Recover(survivor)
		time.Sleep(2 * time.Minute)
		require.Equal(t, []int{4}, owners(t, keys, one))
		for key, token := range lost {
			own, _ := one.Owner(t.Context(), key)
			require.Greater(t, own.Token(), token)
			_, err := open(t, cluster.Config()).Put(t.Context(), key, nil, own.Guard())
			require.NoError(t, err)
			own.Done()
		}
	})
}
