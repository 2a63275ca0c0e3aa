package blackbox

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

func TestOutageDoesNotPostponeAnAbsoluteExpiryTime(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		c, ctx, later := cluster.Client(), t.Context(), time.Now().Add(2*time.Hour).Truncate(time.Second)
		for key, expiry := range map[string]client.PutOption{
			"overdue": client.WithExpiresAt(time.Now().Add(time.Minute)), "later": client.WithExpiresAt(later), "ttl": client.WithTTL(time.Minute),
		} {
			_, err := c.Put(ctx, key, nil, expiry, client.WithIdempotencyKey(key))
			require.NoError(t, err)
		}
		_, err := c.Put(ctx, "heartbeat", nil, client.WithTTL(time.Minute), client.TTLPauses())
		require.NoError(t, err)
		for i := range 3 {
			cluster.Kill(i)
		}
		time.Sleep(time.Hour)
		cluster.Restart(0)
		cluster.Restart(1)

		_, err = c.Get(ctx, "overdue")
		require.ErrorIs(t, err, client.ErrNotFound)
		_, err = c.Get(ctx, "ttl")
		require.ErrorIs(t, err, client.ErrNotFound)
		_, err = c.Get(ctx, "heartbeat")
		require.NoError(t, err)
		item, err := c.Get(ctx, "later")
		require.NoError(t, err)
		lease, err := c.LeaseInfo(ctx, item.Lease)
		require.NoError(t, err)
		require.True(t, later.Equal(lease.ExpiresAt))

		touched, err := c.TouchFor(ctx, "later", time.Minute)
		require.NoError(t, err)
		require.Equal(t, time.Minute, touched.TTL)
		_, err = c.Put(ctx, "unset", nil, client.WithExpiresAt(time.Time{}))
		require.ErrorContains(t, err, "unset, or not")
	})
}
