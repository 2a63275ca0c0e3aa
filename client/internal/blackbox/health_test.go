package blackbox

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
	"trivet/trivettest"
)

// maxDetour is how long a call may take if its first node hangs.
const maxDetour = 2 * time.Second

// One node hangs: the leader, or the one that a new client asks first. A free lock can still be
// acquired, and a write is applied once.
func TestWritesAndLocksSucceedWhileAMemberHangs(t *testing.T) {
	calls := map[string]func(ctx context.Context, c *client.Client, key string) error{
		"put": func(ctx context.Context, c *client.Client, key string) error {
			_, err := c.Put(ctx, key, nil, client.IfAbsent())
			return err
		},
		"keyed": func(ctx context.Context, c *client.Client, key string) error {
			_, err := c.Put(ctx, key, nil, client.IfAbsent(), client.WithIdempotencyKey(key))
			return err
		},
		"add": func(ctx context.Context, c *client.Client, key string) error {
			_, err := c.Add(ctx, "sum", 1)
			return err
		},
		"grant": func(ctx context.Context, c *client.Client, _ string) error {
			_, err := c.LeaseGrant(ctx, time.Minute)
			return err
		},
		"try": func(ctx context.Context, c *client.Client, key string) error {
			_, err := c.TryLock(ctx, key)
			return err
		},
		"try and leave": func(ctx context.Context, c *client.Client, key string) error {
			_, err := c.TryLock(ctx, key, client.LeaveWithConnection())
			return err
		},
		"lock": func(ctx context.Context, c *client.Client, key string) error {
			_, err := c.Lock(ctx, key)
			return err
		},
		"lock and leave": func(ctx context.Context, c *client.Client, key string) error {
			_, err := c.Lock(ctx, key, client.LeaveWithConnection())
			return err
		},
		"campaign": func(ctx context.Context, c *client.Client, key string) error {
			_, err := c.Election(key).Campaign(ctx, []byte("me"))
			return err
		},
	}
	for _, known := range []bool{true, false} {
		inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
			hangs := cluster.Leader()
			if !known {
				hangs = (hangs + 1) % 3
			}
			urls := cluster.Endpoints()
			cfg := cluster.Config()
			cfg.Endpoints = []string{urls[hangs], urls[(hangs+1)%3], urls[(hangs+2)%3]}
			clients := map[string]*client.Client{}
			for name := range calls {
				clients[name] = open(t, cfg)
				if known { // it knows the leader, and has a session
					_, err := clients[name].Put(t.Context(), "before "+name, nil)
					require.NoError(t, err)
				}
			}
			cluster.Pause(hangs)
			var wg sync.WaitGroup
			for name, call := range calls {
				wg.Go(func() {
					began := time.Now()
					if err := call(t.Context(), clients[name], name); err != nil {
						t.Error(name, err)
					}
					if took := time.Since(began); took > maxDetour {
						t.Errorf("%s took %v", name, took)
					}
				})
			}
			wg.Wait()
			cluster.Heal()
			// The hung member now processes its pending requests, which must change nothing.
			time.Sleep(time.Second)
			it, err := cluster.Client().Get(t.Context(), "sum")
			require.NoError(t, err)
			require.Equal(t, "1", string(it.Value))
			it, err = cluster.Client().Get(t.Context(), "put")
			require.NoError(t, err)
			require.EqualValues(t, 1, it.Version)
		})
	}
}

// If the node of a request that waits for a lock hangs, the client still learns of its turn before
// the ttl is over.
func TestLockIsAcquiredWhileTheWaitersMemberHangs(t *testing.T) {
	longtest.Skip(t)
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		holder, err := cluster.Client().Lock(t.Context(), "l")
		require.NoError(t, err)
		cfg := cluster.Config()
		waiting := open(t, cfg)
		got := make(chan *client.Lock)
		go func() {
			lock, err := waiting.Lock(t.Context(), "l")
			if err != nil {
				t.Error(err)
			}
			got <- lock
		}()
		time.Sleep(time.Minute)
		second := make(chan *client.Lock)
		go func() {
			lock, err := cluster.Client().Lock(t.Context(), "l")
			if err != nil {
				t.Error(err)
			}
			second <- lock
		}()
		time.Sleep(time.Second)
		cluster.Pause(cluster.Leader()) // where the request most likely waits
		time.Sleep(time.Second)
		require.NoError(t, holder.Unlock(t.Context()))
		lock := <-got
		require.NotNil(t, lock)
		require.NoError(t, lock.Err())
		require.NoError(t, lock.Unlock(t.Context()))
		lock = <-second
		require.NotNil(t, lock)
		require.NoError(t, lock.Unlock(t.Context()))
	})
}

// If no member can serve, a waiting lock request stays at its member, however long the outage lasts.
func TestLockWaitSurvivesAClusterOutage(t *testing.T) {
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		holder, err := cluster.Client().Lock(t.Context(), "l", client.WithTTL(time.Hour))
		require.NoError(t, err)
		got := make(chan error)
		go func() {
			_, err := open(t, cluster.Config()).Lock(t.Context(), "l")
			got <- err
		}()
		time.Sleep(time.Second)
		cluster.Partition([]int{0}, []int{1, 2})
		cluster.Partition([]int{1}, []int{2})
		time.Sleep(15 * time.Second)
		cluster.Heal()
		require.NoError(t, holder.Unlock(t.Context()))
		require.NoError(t, <-got)
	})
}

// A partitioned member learns of no changes. Its watches move to another member without a gap, whether or not
// their client makes other calls.
func TestWatchesLeaveAMemberThatIsCutOff(t *testing.T) {
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		off := (cluster.Leader() + 1) % 3
		others := []int{(off + 1) % 3, (off + 2) % 3}
		urls := cluster.Endpoints()
		cfg := cluster.Config()
		cfg.Endpoints = []string{urls[off], urls[others[0]], urls[others[1]]}
		const watches, changes = 6, 5
		writer := cluster.Client()
		var wg sync.WaitGroup
		ready := make(chan struct{}, watches)
		var cutAt time.Time
		for range watches {
			c := open(t, cfg)
			wg.Go(func() {
				next := byte(0)
				for f, err := range c.Watch(t.Context(), client.Key("k"), client.WithProgress()) {
					if err != nil {
						t.Error(err)
						return
					}
					if f.Kind == client.FrameSynced {
						ready <- struct{}{}
					}
					for _, e := range f.Events {
						if len(e.Item.Value) != 1 || e.Item.Value[0] != next {
							t.Errorf("told %v, and not %d", e.Item.Value, next)
						}
						next++
					}
					if next == changes {
						if took := time.Since(cutAt); took > maxDetour {
							t.Errorf("told after %v", took)
						}
						return
					}
				}
			})
		}
		for range watches {
			<-ready
		}
		// The writer must know the leader.
		_, err := writer.Put(t.Context(), "other", nil)
		require.NoError(t, err)
		time.Sleep(time.Second)
		cutAt = time.Now()
		cluster.Partition([]int{off}, others)
		for i := range changes {
			_, err := writer.Put(t.Context(), "k", []byte{byte(i)})
			require.NoError(t, err)
		}
		wg.Wait()
		cluster.Heal()
	})
}

// If every member is cut off from the others, a watch stays at its node, and gets the changes that
// come afterwards.
func TestWatchStaysAtItsMemberIfThereIsNoLeader(t *testing.T) {
	longtest.Skip(t)
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		seen := make(chan client.WatchFrame, 10)
		go func() {
			for f, err := range cluster.Client().Watch(t.Context(), client.Key("k"), client.WithProgress()) {
				if err != nil {
					return
				}
				seen <- f
			}
		}()
		require.Equal(t, client.FrameSynced, (<-seen).Kind)
		cluster.Partition([]int{0}, []int{1, 2})
		cluster.Partition([]int{1}, []int{2})
		time.Sleep(5 * time.Second) // until all members know that there is no leader
		for len(seen) > 0 {
			<-seen
		}
		time.Sleep(time.Minute)
		require.Empty(t, seen, "progress of a member without a leader is no sign of life")
		cluster.Heal()
		_, err := cluster.Client().Put(t.Context(), "k", []byte("v"))
		require.NoError(t, err)
		for f := range seen {
			if f.Kind == client.FrameChange {
				require.Equal(t, "v", string(f.Events[0].Item.Value))
				return
			}
		}
	})
}

// A silent watch leaves a node that hangs, even if its client sends that node nothing else.
func TestIdleWatchFailsOverFromAHungMember(t *testing.T) {
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		hangs := (cluster.Leader() + 1) % 3
		urls := cluster.Endpoints()
		cfg := cluster.Config()
		cfg.Endpoints = []string{urls[hangs], urls[(hangs+1)%3], urls[(hangs+2)%3]}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		seen := make(chan string, 10)
		watching := open(t, cfg)
		go func() {
			for f := range watching.Watch(ctx, client.Key("k"), client.Initial()) {
				for _, e := range f.Events {
					seen <- string(e.Item.Value)
				}
				if f.Kind == client.FrameSynced {
					seen <- "synced"
				}
			}
		}()
		require.Equal(t, "synced", <-seen)
		cluster.Pause(hangs)
		defer cluster.Heal()
		_, err := cluster.Client().Put(t.Context(), "k", []byte("1"))
		require.NoError(t, err)
		began := time.Now()
		require.Equal(t, "1", <-seen)
		require.Less(t, time.Since(began), 5*time.Second)
	})
}
