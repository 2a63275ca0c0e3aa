package client_test

import (
	"bytes"
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/store"
	"trivet/trivettest"
)

// While a write of unknown outcome holds back the ack, the cluster keeps all later answers of its session. If those are large, they
// fill it long before its seqs do. Writes then go on in another session, each once, and the unknown one can still be resolved.
func TestLargeAnswersBehindAnUnknownWriteDelayNoOther(t *testing.T) {
	t.Parallel()
	const valueBytes = store.DefaultMaxValueBytes
	const fill = store.MaxSessionAnswerBytes/valueBytes + 2
	for name, callers := range map[string]int{"one by one": 1, "in one batch": fill} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, cluster *trivettest.Cluster) {
				c, ctx := cluster.Client(), t.Context()
				_, err := c.Put(ctx, "large", bytes.Repeat([]byte{'v'}, valueBytes))
				require.NoError(t, err)

				cluster.Fail(trivettest.AnyMember, trivettest.LoseAnswer(), trivettest.Times(1000))
				short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
				defer cancel()
				_, unknown := c.Add(short, "unknown", 1)
				requireError(t, unknown, client.Unknown)
				time.Sleep(time.Second) // virtual; its batch has ended
				cluster.Heal()

				var wg sync.WaitGroup
				for range callers {
					wg.Go(func() {
						for range fill / callers {
							_, err := c.Txn().Then(client.OpAdd("n", 1), client.OpGet("large")).Commit(ctx)
							assert.NoError(t, err)
						}
					})
				}
				wg.Wait()
				n, err := c.Add(ctx, "n", 0)
				require.NoError(t, err)
				require.EqualValues(t, fill, n)
				resolved, err := c.Resolve(ctx, unknown)
				require.NoError(t, err)
				require.True(t, resolved.Applied)
			})
		})
	}
}
