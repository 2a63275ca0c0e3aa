package blackbox

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

func TestTypedUpdateKeepsTheEarlierStepsAndExpiryOfItsKey(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		numbers, hour := client.JSON[int](c, "n/"), client.WithTTL(time.Hour)
		mustPut(t, c, "n/added", "1", hour, client.Evictable())
		mustPut(t, c, "n/required", "3", hour, client.Evictable())
		for key, first := range map[string]client.Op{
			"added":    client.OpAdd("n/added", 2),
			"required": numbers.OpRequire("required"),
			"inserted": numbers.OpInsert("inserted", 3, hour, client.Evictable()),
			"counter":  client.OpIncrement("n/counter", 3, hour),
		} {
			_, err := c.Update(t.Context(), func(tx *client.Tx) error {
				_ = tx.Do(first)
				for range 2 {
					_, _ = numbers.In(tx).Update(key, func(n *int, _ bool) error { *n *= 2; return nil })
				}
				return nil
			})
			require.NoError(t, err, key)
			it := mustGet(t, c, "n/"+key)
			require.Equal(t, "12", string(it.Value), key)
			require.NotZero(t, it.Lease, key)
			require.Equal(t, key != "counter", it.Evictable, key)
		}
	})
}

func TestPutDoesNotMoveAheadOfANestedWriteOfItsKey(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		_, err := c.Update(t.Context(), func(tx *client.Tx) error {
			return tx.Do(client.OpPut("n", []byte("1")), client.OpTxn(c.Txn().Then(client.OpAdd("n", 10))), client.OpPut("n", []byte("2")))
		})
		require.NoError(t, err)
		require.Equal(t, "2", string(mustGet(t, c, "n").Value))
	})
}

func TestTxnReportsAFailedInsertAsErrKeyExists(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		mustPut(t, c, "taken", "1")
		for _, opts := range txnEncodings() {
			_, err := c.Txn().Then(client.OpInsert("free", nil), client.OpInsert("taken", nil)).Commit(t.Context(), opts...)
			require.Equal(t, "taken", requireError(t, err, client.NotApplied, client.ErrKeyExists).Key)
		}
		mustPut(t, c, "taken", "2") // the inserts have not left their precondition in shared options
	})
}

// On the wire, a failed insert has the same code as Resolve's probe.
func TestResolveReportsAFailedInsert(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		mustPut(t, c, "taken", "1")
		cluster.Fail(trivettest.AnyMember, trivettest.LoseAnswer(), trivettest.Times(1000))
		_, err := c.Txn().Then(client.OpInsert("taken", nil)).Commit(shortly(t))
		require.ErrorIs(t, err, client.ErrUnknown)
		time.Sleep(time.Second) // in virtual time, until the batch has given up
		cluster.Heal()
		res, err := c.Resolve(t.Context(), err)
		require.NoError(t, err)
		require.ErrorIs(t, res.Err, client.ErrKeyExists)
	})
}

func TestFailedInsertHasAKnownOutcomeAfterALostResponse(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		mustPut(t, c, "taken", "1")
		cluster.Fail(trivettest.AnyMember, trivettest.LoseAnswer(), trivettest.Times(1))
		_, err := c.Txn().Then(client.OpInsert("taken", nil)).Commit(t.Context())
		requireError(t, err, client.NotApplied, client.ErrKeyExists)
	})
}

func TestARangeOfATxDoesNotSeeALaterWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trivettest.Start(t, trivettest.InMemory()).Client()
		between := func(read client.Op) error {
			_, err := c.Update(t.Context(), func(tx *client.Tx) error {
				return tx.Do(client.OpPut("a/k", []byte("1")), read, client.OpPut("a/k", []byte("2")))
			})
			return err
		}
		for _, read := range []client.Op{client.OpRange(client.Prefix("a/")), client.OpCount(client.Between("a", "b"))} {
			require.Equal(t, "duplicate_key", requireError(t, between(read), client.NotApplied, client.ErrBadRequest).Code)
		}
		require.NoError(t, between(client.OpRange(client.Prefix("b/"))))
	})
}
