package blackbox

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
	"trivet/trivettest"
)

// The caller's own function within a call may close the client, or wait for a goroutine that does.
// Close does not wait for such a call, and the call fails.
func TestCloseFromACallbackDoesNotDeadlock(t *testing.T) {
	longtest.Skip(t)
	for name, call := range map[string]func(t *testing.T, c *client.Client, closes func()) error{
		"update": func(t *testing.T, c *client.Client, closes func()) error {
			_, err := c.Update(t.Context(), func(tx *client.Tx) error {
				_, err := tx.Get("k")
				closes()
				return err
			})
			return err
		},
		"update that writes": func(t *testing.T, c *client.Client, closes func()) error {
			_, err := c.Update(t.Context(), func(tx *client.Tx) error {
				closes()
				return tx.Put("k", nil)
			})
			return err
		},
		"view": func(t *testing.T, c *client.Client, closes func()) error {
			_, err := client.JSON[int](c, "n/").Update(t.Context(), "k", func(*int, bool) error { closes(); return nil })
			return err
		},
		"save": func(t *testing.T, c *client.Client, closes func()) error {
			return c.SnapshotSave(t.Context(), io.Discard, func(int64) { closes() })
		},
		"restore": func(t *testing.T, c *client.Client, closes func()) error {
			var file bytes.Buffer
			require.NoError(t, c.SnapshotSave(t.Context(), &file, nil))
			_, err := c.SnapshotRestore(t.Context(), bytes.NewReader(file.Bytes()), func(int64) { closes() })
			return err
		},
	} {
		for _, beside := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
					c := open(t, cluster.Config())
					_, err := c.Put(t.Context(), "k", nil)
					require.NoError(t, err)
					began := time.Now()
					err = call(t, c, func() {
						closed := make(chan error)
						if beside {
							go func() { closed <- c.Close() }()
							require.NoError(t, <-closed)
						} else {
							require.NoError(t, c.Close())
						}
					})
					require.Less(t, time.Since(began), time.Minute)
					if name != "save" { // all of it may already have arrived
						require.ErrorIs(t, err, client.ErrClosed)
					}
					it, err := cluster.Client().Get(t.Context(), "k")
					require.NoError(t, err)
					require.EqualValues(t, 1, it.Version)
				})
			})
		}
	}
}

// Updating a document does not change when its lease ends.
func TestAnUpdateKeepsTheLeaseOfADocument(t *testing.T) {
	longtest.Skip(t)
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		c, ctx := cluster.Client(), t.Context()
		view := client.JSON[int](c, "n/")
		lease, err := c.LeaseGrant(ctx, time.Hour)
		require.NoError(t, err)
		_, err = view.Put(ctx, "ttl", 0, client.WithTTL(time.Minute))
		require.NoError(t, err)
		_, err = view.Put(ctx, "lease", 0, client.WithLease(lease.ID))
		require.NoError(t, err)
		_, err = view.Put(ctx, "none", 0)
		require.NoError(t, err)
		add := func(key string) {
			_, err := view.Update(ctx, key, func(n *int, _ bool) error { *n++; return nil })
			require.NoError(t, err)
		}
		time.Sleep(40 * time.Second)
		for range 2 {
			for _, key := range []string{"ttl", "lease", "none"} {
				add(key)
			}
		}
		doc, err := view.Get(ctx, "lease")
		require.NoError(t, err)
		require.Equal(t, lease.ID, doc.Item.Lease)
		time.Sleep(40 * time.Second)
		_, err = view.Get(ctx, "ttl")
		require.ErrorIs(t, err, client.ErrNotFound)
		doc, err = view.Get(ctx, "none")
		require.NoError(t, err)
		require.Equal(t, 2, doc.Value)
		_, err = c.LeaseRevoke(ctx, lease.ID)
		require.NoError(t, err)
		add("lease") // now it is a different document
		doc, err = view.Get(ctx, "lease")
		require.NoError(t, err)
		require.Equal(t, 1, doc.Value)
	})
}
