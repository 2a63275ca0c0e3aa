package blackbox

import (
	"bytes"
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/testing/longtest"
	"trivet/store"
	"trivet/trivettest"
)

// While an earlier write blocks the ack, the cluster caches all later results of the session. Large results
// fill the session long before its seqs run out.

// fillingWrites is the number of largeResult calls that overfill a session.
const fillingWrites = store.MaxSessionAnswerBytes/store.DefaultMaxValueBytes + 2

// withLargeValue runs a test with a client set up for largeResult, and checks how often that write was applied.
func withLargeValue(t *testing.T, writes int, test func(*testing.T, *trivettest.Cluster, *client.Client)) {
	inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
		c := cluster.Client()
		_, err := c.Put(t.Context(), "large", bytes.Repeat([]byte{'v'}, store.DefaultMaxValueBytes))
		require.NoError(t, err)
		test(t, cluster, c)
		n, err := c.Add(t.Context(), "n", 0)
		require.NoError(t, err)
		require.EqualValues(t, writes, n)
	})
}

func largeResult(t *testing.T, c *client.Client) {
	_, err := c.Txn().Then(client.OpAdd("n", 1), client.OpGet("large")).Commit(t.Context())
	assert.NoError(t, err)
}

// unknownWrite returns the error of a write that was applied.
func unknownWrite(t *testing.T, cluster *trivettest.Cluster, c *client.Client) error {
	return failedWrite(t, cluster, c, trivettest.LoseAnswer())
}

// failedWrite returns the error of a write whose outcome the fault makes unknown.
func failedWrite(t *testing.T, cluster *trivettest.Cluster, c *client.Client, fault trivettest.Fault) error {
	cluster.Fail(trivettest.AnyMember, fault, trivettest.Times(1000))
	defer cluster.Heal()
	short, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	_, err := c.Add(short, "unknown", 1)
	requireError(t, err, client.Unknown)
	time.Sleep(time.Second) // virtual; its batch has ended
	return err
}

func TestLargeResultsAfterAWriteOfUnknownOutcomeDoNotBlockWrites(t *testing.T) {
	t.Parallel()
	for name, callers := range map[string]int{"one by one": 1, "in one batch": fillingWrites} {
		t.Run(name, func(t *testing.T) {
			withLargeValue(t, fillingWrites, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
				unknown := unknownWrite(t, cluster, c)
				var wg sync.WaitGroup
				for range callers {
					wg.Go(func() {
						for range fillingWrites / callers {
							largeResult(t, c)
						}
					})
				}
				wg.Wait()
				resolved, err := c.Resolve(t.Context(), unknown)
				require.NoError(t, err)
				require.True(t, resolved.Applied)
			})
		})
	}
}

// A write that never arrived can be resolved despite large results, as long as its session has room for the
// probe's result.
func TestLostWriteIsResolvedDespiteLargeResults(t *testing.T) {
	t.Parallel()
	withLargeValue(t, fillingWrites, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		unknown := failedWrite(t, cluster, c, trivettest.LoseRequest())
		for range fillingWrites {
			largeResult(t, c)
		}
		resolved, err := c.Resolve(t.Context(), unknown)
		require.NoError(t, err)
		require.False(t, resolved.Applied)
	})
}

// The slow write finds the session full, and its own seq blocks the ack.
func TestLargeResultsAfterASlowWriteDoNotBlockWrites(t *testing.T) {
	t.Parallel()
	withLargeValue(t, 1+fillingWrites, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		cluster.Fail(trivettest.AnyMember, trivettest.Delay(300*time.Millisecond))
		var slow sync.WaitGroup
		slow.Go(func() { largeResult(t, c) })
		time.Sleep(50 * time.Millisecond) // virtual time
		for range fillingWrites {
			largeResult(t, c)
		}
		slow.Wait()
	})
}

// One client's full sessions do not exhaust the cluster's result cache. The latest unknown write can still be
// resolved.
func TestClientClosesOlderSessionsThatReachedTheirResultSizeLimit(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const sessions = store.MaxAnswerBytes/store.MaxSessionAnswerBytes + 1
	withLargeValue(t, sessions*fillingWrites, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		var unknown []error
		for range sessions {
			unknown = append(unknown, unknownWrite(t, cluster, c))
			for range fillingWrites {
				largeResult(t, c)
			}
		}
		_, err := c.Resolve(t.Context(), unknown[0])
		require.ErrorIs(t, err, client.ErrUnknown)
		resolved, err := c.Resolve(t.Context(), unknown[sessions-1])
		require.NoError(t, err)
		require.True(t, resolved.Applied)
	})
}
