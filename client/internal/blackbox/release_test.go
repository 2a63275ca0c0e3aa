package blackbox

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// holding is something that a client has acquired.
type holding struct {
	release func(context.Context) error
	held    func() bool
}

// holdEverything acquires one of each kind.
func holdEverything(t *testing.T, c *client.Client) map[string]holding {
	ctx := t.Context()
	p := pool(t, c, client.PoolSettings{})
	member := joined(t, p, 1)
	lock, err := c.Lock(ctx, "lock")
	require.NoError(t, err)
	leadership, err := c.Election("leader").Campaign(ctx, nil)
	require.NoError(t, err)
	lease, err := c.LeaseGrant(ctx, time.Hour)
	require.NoError(t, err)
	q := c.Queue("q")
	_, err = q.Enqueue(ctx, nil)
	require.NoError(t, err)
	job, err := q.Receive(ctx)
	require.NoError(t, err)
	require.NoError(t, p.Follow(ctx, "balancer", 1, time.Hour))

	leased := func(id uint64) func() bool {
		return func() bool {
			_, err := c.LeaseInfo(ctx, id)
			return err == nil
		}
	}
	anyKey := func(prefix string) func() bool {
		return func() bool {
			n, err := c.Count(ctx, client.Prefix(prefix))
			require.NoError(t, err)
			return n > 0
		}
	}
	return map[string]holding{
		"lock":       {lock.Unlock, leased(lock.Lease())},
		"leadership": {leadership.Resign, anyKey("leader")},
		"lease":      {func(ctx context.Context) error { _, err := c.LeaseRevoke(ctx, lease.ID); return err }, leased(lease.ID)},
		"job":        {job.Release, anyKey("queues/q/taken/")},
		"membership": {member.Leave, anyKey("pools/b/instances/")},
		"follower":   {func(ctx context.Context) error { return p.Unfollow(ctx, "balancer") }, anyKey("pools/b/followers/")},
	}
}

// endingContexts return a context that has ended, or that ends while a request is under way.
var endingContexts = map[string]func(*testing.T) context.Context{
	"canceled": func(t *testing.T) context.Context {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		return ctx
	},
	"canceled during the call": func(t *testing.T) context.Context {
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel)
		return ctx
	},
	"expires during the call": func(t *testing.T) context.Context {
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		t.Cleanup(cancel)
		return ctx
	},
}

func TestReleasesOutlastTheirContext(t *testing.T) {
	for name, ending := range endingContexts {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := trivettest.Start(t, trivettest.InMemory(), trivettest.Nodes(1))
				for kind, h := range holdEverything(t, cluster.Client()) {
					require.True(t, h.held(), kind)
					cluster.Fail(0, trivettest.Delay(100*time.Millisecond))
					if err := h.release(ending(t)); kind != "membership" { // Leave reports that it could not drain
						require.NoError(t, err, kind)
					}
					require.False(t, h.held(), kind)
				}
			})
		})
	}
}

func TestShutdownWaitsOnlyOnceForAnUnreachableCluster(t *testing.T) {
	for name, ending := range endingContexts {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := trivettest.Start(t, trivettest.InMemory(), trivettest.Nodes(1))
				c := cluster.Client()
				all := holdEverything(t, c)
				later, err := c.Lock(t.Context(), "later")
				require.NoError(t, err)
				cluster.Pause(0)
				began := time.Now() // virtual
				for kind, h := range all {
					require.Error(t, h.release(ending(t)), kind)
				}
				require.Less(t, time.Since(began), 2*time.Second)

				cluster.Resume(0)
				time.Sleep(2 * time.Second) // virtual
				require.NoError(t, later.Unlock(later.Context()), "releases get their grace again")
			})
		})
	}
}

func TestReleaseWithALiveContextOutlastsALongOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := trivettest.Start(t, trivettest.InMemory(), trivettest.Nodes(1))
		c := cluster.Client()
		for _, ctx := range []context.Context{t.Context(), within(t)} {
			lock, err := c.Lock(ctx, "lock")
			require.NoError(t, err)
			cluster.Pause(0)
			time.AfterFunc(3*time.Second, func() { cluster.Resume(0) })
			require.NoError(t, lock.Unlock(ctx))
		}
	})
}
