package blackbox

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
	"trivet/trivettest"
)

// observed follows an election in the background until the test ends.
func observed(t *testing.T, e *client.Election) <-chan string {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	seen := make(chan string, 1000)
	var wg sync.WaitGroup
	wg.Go(func() {
		for leader, err := range e.Observe(ctx) {
			switch {
			case err != nil:
				if !errors.Is(err, context.Canceled) {
					t.Error(err)
				}
			case leader == nil:
				seen <- "nobody"
			default:
				seen <- string(leader.Value)
			}
		}
	})
	t.Cleanup(func() { stop(); wg.Wait() })
	return seen
}

// With any one kind of request failing, an election works: it is won and kept, the next candidate
// gets a greater token, and an observer sees each change once.
func TestElectionWorksDespiteFailedRequests(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		ctx := t.Context()
		a, b, watcher := open(t, cluster.Config()), open(t, cluster.Config()), open(t, cluster.Config())
		seen := observed(t, watcher.Election("e"))
		require.Equal(t, "nobody", <-seen)
		last := uint64(0)
		for _, what := range []string{"POST /v1/locks/", "PUT /v1/locks/", "DELETE /v1/locks/", "/v1/batch", "/v1/watch"} {
			for _, tt := range everyFault {
				at := what + ": " + tt.name
				happened := cluster.Fail(trivettest.AnyMember, tt.how, trivettest.To(what))
				if what == "/v1/watch" {
					// With a client of its own: the watches of one client share a stream.
					seen = observed(t, open(t, cluster.Config()).Election("e"))
					require.Equal(t, "nobody", <-seen)
				}
				const ttl = 6 * time.Second
				first, err := a.Election("e").Campaign(ctx, []byte("a, "+at), client.WithTTL(ttl))
				require.NoError(t, err, at)
				require.Greater(t, first.Token(), last, at)
				require.Equal(t, "a, "+at, <-seen)
				if what == "PUT /v1/locks/" {
					time.Sleep(2 * ttl) // virtual time
				}
				require.NoError(t, first.Err(), at)
				require.NoError(t, first.Proclaim(ctx, []byte("still a")), at)
				require.Equal(t, "still a", <-seen, at)

				next := make(chan *client.Leadership)
				go func() {
					l, err := b.Election("e").Campaign(ctx, []byte("b"), client.WithTTL(ttl))
					if err != nil {
						t.Error(at, err)
					}
					if first.Context().Err() == nil {
						t.Error(at, "two lead")
					}
					next <- l
				}()
				require.NoError(t, first.Resign(ctx), at)
				require.Equal(t, "nobody", <-seen, at)
				second := <-next
				require.Greater(t, second.Token(), first.Token(), at)
				require.Equal(t, "b", <-seen, at)
				require.NoError(t, second.Resign(ctx), at)
				require.Equal(t, "nobody", <-seen, at)
				last = second.Token()
				<-happened
			}
		}
	})
}

// No two candidates believe that they lead at the same time. A leader that cannot renew notices before its
// successor wins, however it is cut off, and its later writes are rejected.
func TestElectionHasAtMostOneLeaderDespiteFaults(t *testing.T) {
	for _, tt := range []struct {
		name string
		cut  func(cluster *trivettest.Cluster, node int, g *gate)
		// leads is set if the member that the candidate uses is the cluster's leader.
		leads []bool
	}{
		{"its client is cut off", func(_ *trivettest.Cluster, _ int, g *gate) { g.close() }, []bool{true}},
		{"its node hangs", func(c *trivettest.Cluster, node int, _ *gate) { c.Pause(node) }, []bool{true, false}},
		{"its node is killed", func(c *trivettest.Cluster, node int, _ *gate) { c.Kill(node) }, []bool{true, false}},
		{"its node is cut off", func(c *trivettest.Cluster, node int, _ *gate) {
			c.Partition([]int{node}, []int{0, 1, 2})
		}, []bool{true, false}},
		{"its renewals are lost", func(c *trivettest.Cluster, _ int, _ *gate) {
			c.Fail(trivettest.AnyMember, trivettest.LoseRequest(), trivettest.To("PUT /v1/locks/"), trivettest.Times(1000))
		}, []bool{true}},
		{"its renewals are late", func(c *trivettest.Cluster, _ int, _ *gate) {
			c.Fail(trivettest.AnyMember, trivettest.Delay(time.Minute), trivettest.To("PUT /v1/locks/"), trivettest.Times(1000))
		}, []bool{true}},
	} {
		for _, leads := range tt.leads {
			t.Run(fmt.Sprintf("%s, leader of the cluster: %v", tt.name, leads), func(t *testing.T) {
				t.Parallel()
				inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
					ctx := t.Context()
					node := cluster.Leader()
					if !leads {
						node = (node + 1) % 3
					}
					a, g := gated(t, cluster, node)
					b, _ := gated(t, cluster, (node+1)%3, (node+2)%3)
					watcher, _ := gated(t, cluster, (node+1)%3, (node+2)%3)
					seen := observed(t, watcher.Election("e"))
					require.Equal(t, "nobody", <-seen)
					const ttl = 5 * time.Second
					first, err := a.Election("e").Campaign(ctx, []byte("a"), client.WithTTL(ttl))
					require.NoError(t, err)
					require.Equal(t, "a", <-seen)
					time.Sleep(ttl) // it is renewed
					require.NoError(t, first.Err())

					ended := make(chan time.Time, 1)
					stop := context.AfterFunc(first.Context(), func() { ended <- time.Now() })
					defer stop()
					tt.cut(cluster, node, g)
					lost := time.Now()
					long, cancel := context.WithTimeout(ctx, time.Minute)
					defer cancel()
					second, err := b.Election("e").Campaign(long, []byte("b"), client.WithTTL(time.Minute))
					require.NoError(t, err)
					won := time.Now()
					over := <-ended
					require.True(t, over.Before(won), "it ended %v after the cut, and %v the other had won", over.Sub(lost), won.Sub(lost))
					require.ErrorIs(t, first.Err(), client.ErrLockLost)
					require.ErrorIs(t, context.Cause(first.Context()), client.ErrLockLost)
					require.Greater(t, second.Token(), first.Token())
					require.Equal(t, "nobody", <-seen)
					require.Equal(t, "b", <-seen)

					cluster.Heal()
					cluster.Restart(node)
					g.open()
					requireError(t, first.Proclaim(long, []byte("still a")), client.NotApplied, client.ErrGuardFailed)
					requireError(t, first.Resign(long), client.NotApplied, client.ErrGuardFailed)
					require.NoError(t, second.Err())
					require.NoError(t, second.Resign(long))
					require.Equal(t, "nobody", <-seen)
					require.Empty(t, seen)
				})
			})
		}
	}
}

// After an outage or a timeout, the errors are clear, and nothing is left in the lock's queue.
func TestElectionReportsOutagesAndTimeoutsAndRemainsUsable(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		ctx := t.Context()
		c, g := gated(t, cluster)
		e := c.Election("e")
		_, err := e.Campaign(canceled(), nil)
		requireError(t, err, client.NotApplied, context.Canceled)
		_, err = e.Leader(canceled())
		requireError(t, err, client.NotApplied, context.Canceled)
		for _, err := range e.Observe(canceled()) {
			require.ErrorIs(t, err, context.Canceled)
		}

		// A candidate that times out while waiting is no longer in the queue when its turn would have come.
		first, err := e.Campaign(ctx, []byte("first"), client.WithTTL(time.Minute))
		require.NoError(t, err)
		_, err = cluster.Client().Election("e").Campaign(shortly(t), []byte("gave up"))
		requireError(t, err, client.NotApplied, client.ErrLocked)
		require.NoError(t, first.Resign(ctx))
		again, err := e.Campaign(ctx, []byte("again"), client.WithTTL(10*time.Second))
		require.NoError(t, err)

		// As if the process were suspended: afterwards its session and its lock are gone.
		g.close()
		_, err = e.Campaign(shortly(t), nil)
		requireError(t, err, client.NotApplied, client.ErrUnavailable, context.DeadlineExceeded)
		_, err = e.Leader(shortly(t))
		requireError(t, err, client.NotApplied, client.ErrUnavailable)
		for leader, err := range e.Observe(shortly(t)) {
			require.Nil(t, leader)
			require.ErrorIs(t, err, context.DeadlineExceeded)
		}
		time.Sleep(3 * time.Minute) // virtual time
		g.open()
		require.ErrorIs(t, again.Err(), client.ErrLockLost)
		requireError(t, again.Proclaim(ctx, nil), client.NotApplied, client.ErrGuardFailed)
		anew, err := e.Campaign(ctx, []byte("anew"))
		require.NoError(t, err)
		require.Greater(t, anew.Token(), again.Token())
		it, err := e.Leader(ctx)
		require.NoError(t, err)
		require.Equal(t, "anew", string(it.Value))
		require.NoError(t, anew.Resign(ctx))
	})
}
