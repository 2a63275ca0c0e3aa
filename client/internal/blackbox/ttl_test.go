package blackbox

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
)

func leaseOfKey(t *testing.T, c *client.Client, key string) client.LeaseInfo {
	t.Helper()
	item, err := c.Get(t.Context(), key)
	require.NoError(t, err)
	lease, err := c.LeaseInfo(t.Context(), item.Lease)
	require.NoError(t, err)
	return lease
}

func TestATTLPausesOnlyOnRequestAndKeepsItsKind(t *testing.T) {
	withTwoClients(t, func(t *testing.T, c, _ *client.Client) {
		ctx, hour := t.Context(), client.WithTTL(time.Hour)
		for key, opts := range map[string][]client.PutOption{
			"real":      {hour},
			"batched":   {client.TTLPauses(), hour},
			"unbatched": {hour, client.TTLPauses(), client.WithIdempotencyKey("a")},
		} {
			_, err := c.Put(ctx, key, []byte("1"), opts...)
			require.NoError(t, err)
		}
		_, err := c.Txn().Then(client.OpPut("op", []byte("1"), hour, client.TTLPauses())).Commit(ctx)
		require.NoError(t, err)
		requireDeposit(t, 1, c, onceWithKey("k"), nil)
		for _, key := range []string{"real", "batched", "unbatched", "op"} {
			_, err := client.JSON[int](c, "").Update(ctx, key, func(n *int, _ bool) error { *n++; return nil })
			require.NoError(t, err)
			require.Equal(t, key != "real", leaseOfKey(t, c, key).Deadline.IsZero(), key)
		}
		require.Zero(t, leaseOfKey(t, c, "requests/k").Deadline)

		_, err = c.Put(ctx, "k", nil, client.TTLPauses())
		require.ErrorContains(t, err, "TTLPauses needs WithTTL")
	})
}

func TestWithTTLUntilShortensATTLUntilItIsTouched(t *testing.T) {
	withTwoClients(t, func(t *testing.T, c, _ *client.Client) {
		until := client.WithTTLUntil(time.Hour, time.Now().Add(time.Minute))
		for key, opts := range map[string][]client.PutOption{"batched": {until}, "unbatched": {until, client.WithIdempotencyKey("a")}} {
			_, err := c.Put(t.Context(), key, nil, opts...)
			require.NoError(t, err)
			require.LessOrEqual(t, leaseOfKey(t, c, key).Remaining, time.Minute)
			_, err = c.Touch(t.Context(), key)
			require.NoError(t, err)
			require.Greater(t, leaseOfKey(t, c, key).Remaining, 59*time.Minute)
		}
	})
}
