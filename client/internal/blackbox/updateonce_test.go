package blackbox

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// depositOnce adds 1 to a balance, and returns the new balance. It calls during, if set, before each commit.
func depositOnce(ctx context.Context, c *client.Client, once client.Once, during func() error, opts ...client.WriteOption) (int, error) {
	return client.UpdateOnce(ctx, c, once, func(tx *client.Tx) (int, error) {
		balance, err := client.JSON[int](c, "").In(tx).Update("balance", func(n *int, _ bool) error {
			*n++
			return nil
		})
		if err == nil && during != nil {
			err = during()
		}
		return balance, err
	}, opts...)
}

func requireDeposit(t *testing.T, want int, c *client.Client, once client.Once, during func() error, opts ...client.WriteOption) {
	t.Helper()
	got, err := depositOnce(t.Context(), c, once, during, opts...)
	require.NoError(t, err)
	require.Equal(t, want, got)
}

func onceWithKey(key string) client.Once {
	return client.Once{Prefix: "requests/", Key: key, Request: "deposit"}
}

func withTwoClients(t *testing.T, f func(t *testing.T, a, b *client.Client)) {
	t.Parallel()
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		f(t, open(t, cluster.Config()), open(t, cluster.Config()))
	}, trivettest.Nodes(1))
}

func TestUpdateOnceReplaysItsResultUntilTheRecordExpires(t *testing.T) {
	withTwoClients(t, func(t *testing.T, a, b *client.Client) {
		once := onceWithKey("k")
		once.TTL = 5 * time.Second
		requireDeposit(t, 1, a, once, nil)
		requireDeposit(t, 2, a, onceWithKey("other"), nil)
		requireDeposit(t, 1, b, once, func() error { return errors.New("the function must not run") })

		record, err := a.Get(t.Context(), "requests/k")
		require.NoError(t, err)
		require.JSONEq(t, `{"request":"c3b9fb78a452ce2fc90cff1608510235503e3b727683b71c7fefee54198bad63","result":1}`, string(record.Value), "the other clients read this format")

		different := once
		different.Request = "withdrawal"
		_, err = depositOnce(t.Context(), b, different, nil)
		requireError(t, err, client.NotApplied, client.ErrIdempotencyKeyReused)

		time.Sleep(7 * time.Second) // virtual time
		requireDeposit(t, 3, b, once, nil)
		requireDeposit(t, 2, b, onceWithKey("other"), nil)
	})
}

func TestConcurrentDuplicatesOfUpdateOnceAreAppliedOnce(t *testing.T) {
	withTwoClients(t, func(t *testing.T, a, b *client.Client) {
		keys := []string{"p", "q", "r", "s", "t"}
		var results [5][6]int
		var calls sync.WaitGroup
		for i, key := range keys {
			for j := range results[i] {
				calls.Go(func() {
					var err error
					results[i][j], err = depositOnce(t.Context(), []*client.Client{a, b}[j%2], onceWithKey(key), nil)
					assert.NoError(t, err)
				})
			}
		}
		calls.Wait()
		var balances []int
		for _, r := range results {
			require.Equal(t, [6]int{r[0], r[0], r[0], r[0], r[0], r[0]}, r)
			balances = append(balances, r[0])
		}
		require.ElementsMatch(t, []int{1, 2, 3, 4, 5}, balances)
	})
}

func TestUpdateOnceReportsADuplicatesResultInsteadOfAFailure(t *testing.T) {
	withTwoClients(t, func(t *testing.T, a, b *client.Client) {
		lost := client.WithGuard("a lock that nobody holds", 1)
		_, err := depositOnce(t.Context(), a, onceWithKey("guarded"), nil, lost)
		require.ErrorIs(t, err, client.ErrGuardFailed)
		requireDeposit(t, 1, a, onceWithKey("guarded"), func() error {
			requireDeposit(t, 1, b, onceWithKey("guarded"), nil)
			return nil
		}, lost)

		refused := errors.New("refused")
		_, err = depositOnce(t.Context(), a, onceWithKey("refused"), func() error { return refused })
		require.Equal(t, refused, err)
		requireDeposit(t, 2, a, onceWithKey("refused"), func() error {
			requireDeposit(t, 2, b, onceWithKey("refused"), nil)
			return refused
		})
	})
}

func TestUpdateOnceRecordsNothingWithoutAKeyOrAValidResult(t *testing.T) {
	withTwoClients(t, func(t *testing.T, c, _ *client.Client) {
		_, err := client.UpdateOnce(t.Context(), c, onceWithKey("k"), func(tx *client.Tx) (func(), error) {
			return func() {}, tx.Put("balance", []byte("100"))
		})
		require.ErrorIs(t, err, client.ErrDocument)
		_, err = depositOnce(t.Context(), c, client.Once{Key: "k"}, nil)
		require.ErrorContains(t, err, "needs a Prefix")

		requireDeposit(t, 1, c, onceWithKey(""), nil)
		requireDeposit(t, 2, c, onceWithKey(""), nil)
		records, err := c.Count(t.Context(), client.Prefix("requests/"))
		require.NoError(t, err)
		require.Zero(t, records)
	})
}
