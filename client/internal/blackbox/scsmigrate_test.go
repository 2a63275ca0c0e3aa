package blackbox

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"trivet/client"
	"trivet/client/scsstore"
	"trivet/internal/testing/longtest"
	"trivet/trivettest"
)

// putOld stores a session as release 0.9 does. tools/fixtures has sessions that the releases themselves stored.
func putOld(t *testing.T, c *client.Client, token, data string, expiry time.Time) {
	t.Helper()
	_, err := c.Put(t.Context(), "sessions/"+token, []byte(data), client.WithExpiresAt(expiry))
	require.NoError(t, err)
}

func storedKeys(t *testing.T, c *client.Client) (keys []string) {
	t.Helper()
	for item, err := range c.List(t.Context(), client.Prefix("sessions/")) {
		require.NoError(t, err)
		keys = append(keys, item.Key)
	}
	return keys
}

func TestOldSessionsAreSharedWithOlderInstancesUntilMigrateMovesThem(t *testing.T) {
	longtest.Skip(t)
	withStore(t, func(t *testing.T, cluster *trivettest.Cluster, s *scsstore.Store) {
		c, expiry := cluster.Client(), time.Now().Add(40*time.Minute)
		for _, token := range []string{"active", "unused", "ended"} {
			putOld(t, c, token, "ann", expiry)
		}
		require.Equal(t, "ann", findSession(t, s, "active"))
		require.NoError(t, s.Commit("active", []byte("changed"), expiry))
		time.Sleep(31 * time.Minute)
		require.Equal(t, "changed", findSession(t, s, "active"))
		require.NoError(t, s.Delete("ended"))
		synctest.Sleep(time.Minute)
		for token, want := range map[string]string{"active": "changed", "unused": "ann", "ended": ""} {
			item, err := c.Get(t.Context(), "sessions/"+token)
			require.NoError(t, err)
			require.Equal(t, want, string(item.Value), "what an older instance reads")
		}

		require.NoError(t, s.Migrate(t.Context()))
		want := []string{"sessions/ended", "sessions/" + storedName("ended"), "sessions/" + storedName("active"), "sessions/" + storedName("unused")}
		require.ElementsMatch(t, want, storedKeys(t, c))
		require.Equal(t, "changedann", findSession(t, s, "active")+findSession(t, s, "unused")+findSession(t, s, "ended"))
		time.Sleep(9 * time.Minute)
		require.Empty(t, findSession(t, s, "active")+findSession(t, s, "unused"), "a move keeps the expiry time")
	})
}

func TestAMigrationUndoesNoConcurrentSaveOrLogout(t *testing.T) {
	withStore(t, func(t *testing.T, cluster *trivettest.Cluster, s *scsstore.Store) {
		expiry := time.Now().Add(time.Hour)
		for i := range 60 {
			token, want := fmt.Sprint("token", i), ""
			putOld(t, cluster.Client(), token, "first", expiry)
			var group errgroup.Group
			group.Go(func() error { return s.Migrate(t.Context()) })
			group.Go(func() error {
				for range i % 5 { // these reads vary the step of the migration that the write meets
					if _, found, err := s.Find(token); !found {
						return fmt.Errorf("the session is missing: %v", err)
					}
				}
				if i%2 == 0 {
					return s.Delete(token)
				}
				want = "second"
				return s.Commit(token, []byte(want), expiry)
			})
			require.NoError(t, group.Wait())
			require.Equal(t, want, findSession(t, s, token))
		}
	})
}

func TestAMigrationLeavesTheKeysOfOtherStoresAlone(t *testing.T) {
	withStore(t, func(t *testing.T, cluster *trivettest.Cluster, s *scsstore.Store) {
		c, expiry := cluster.Client(), time.Now().Add(time.Hour)
		putOld(t, c, strings.Repeat("e", 32), `{"data":"of Express"}`, expiry)
		putOld(t, c, "forum/"+strings.Repeat("w", 43), "of scs", expiry)
		putOld(t, c, "forum/"+storedName("a"), "of scs", expiry)
		before := storedKeys(t, c)
		require.NoError(t, s.Migrate(t.Context()))
		require.Equal(t, before, storedKeys(t, c))
	})
}

func TestNoHookHasATokenWhileManyOldSessionsAreListedOrMoved(t *testing.T) {
	withStore(t, func(t *testing.T, cluster *trivettest.Cluster, _ *scsstore.Store) {
		const batches, perBatch = 3, 400 // more than a page
		for batch := range batches {
			txn := cluster.Client().Txn()
			for i := range perBatch {
				key := fmt.Sprint("sessions/cookie", batch*perBatch+i)
				txn.Then(client.OpPut(key, []byte("ann"), client.WithExpiresAt(time.Now().Add(time.Hour))))
			}
			_, err := txn.Commit(t.Context())
			require.NoError(t, err)
		}
		cfg := cluster.Config()
		cfg.OnCall = func(_ context.Context, call client.CallInfo) { // errors begin with the same description
			assert.NotContains(t, call.Description, "cookie")
		}
		c, err := client.Open(t.Context(), cfg)
		require.NoError(t, err)
		defer c.Close()
		s := scsstore.New(c, "")

		sessions, err := s.All()
		require.NoError(t, err)
		require.Len(t, sessions, batches*perBatch)
		require.NoError(t, s.Migrate(t.Context()))
		keys := storedKeys(t, cluster.Client())
		require.Len(t, keys, batches*perBatch)
		require.NotContains(t, strings.Join(keys, " "), "cookie")
	})
}

func TestAllReturnsSessionsThatExceedOneResponse(t *testing.T) {
	withStore(t, func(t *testing.T, _ *trivettest.Cluster, s *scsstore.Store) {
		const count = 40
		for i := range count {
			require.NoError(t, s.Commit(fmt.Sprint("token", i), make([]byte, 900<<10), time.Now().Add(time.Hour)))
		}
		sessions, err := s.All()
		require.NoError(t, err)
		require.Equal(t, count, len(sessions))
	})
}
