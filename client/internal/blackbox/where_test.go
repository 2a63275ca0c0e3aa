package blackbox

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/internal/trivetpb"
	"trivet/trivettest"
)

// putNumbered stores the documents {"n":0} to {"n":count-1} under d/.
func putNumbered(t *testing.T, c *client.Client, count int) {
	t.Helper()
	txn := c.Txn()
	for n := range count {
		txn.Then(client.OpPut(fmt.Sprintf("d/%03d", n), fmt.Appendf(nil, `{"n":%d,"at":"2030-01-01T0%d:00:00+01:00"}`, n, n%10)))
	}
	require.NoError(t, errorOfCall(txn.Commit(t.Context())))
}

func TestConditionsTakeGoValuesAndCombine(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		putNumbered(t, c, 10)
		count := func(opts ...client.CountOption) int {
			n, err := c.Count(t.Context(), client.Prefix("d/"), opts...)
			require.NoError(t, err)
			return int(n)
		}
		base := client.Where("/n", ">", 0).And("/n", ">", 1).And("/n", ">", 2)
		low, high := base.And("/n", "<", 5), base.And("/n", ">", 8)
		require.Equal(t, []int{7, 2, 1}, []int{count(base), count(low), count(high)}, "And leaves its receiver unchanged")
		require.Equal(t, 2, count(client.Where("/n", "<", 5), client.Conditions{}, base), "repeated options all hold")
		require.Zero(t, count(client.Where("/n", "in", []int(nil))))
		two := time.Date(2030, 1, 1, 2, 0, 0, 0, time.UTC)
		require.Equal(t, 3, count(client.Where("/at", "<", &two)))
		require.Equal(t, 1, count(client.Where("/at", "in", []time.Time{two})))

		for name, invalid := range map[string]client.Conditions{
			"a nil pointer": client.Where("/at", "<", (*time.Time)(nil)).And("/n", ">", 0),
			"invalid UTF-8": client.Where("/s", "==", "\xff"),
			"two operands":  client.Where("/n", "==", 1, 2),
			"bytes":         client.Where("/n", "in", []byte{1}),
		} {
			require.ErrorIs(t, errorOfCall(c.Count(t.Context(), client.Prefix("d/"), invalid, base)), client.ErrBadRequest, name)
		}
	})
}

func TestTxnComparesFieldsWithInHasPrefixAndContains(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		mustPut(t, c, "d", `{"name":"anna","tags":["red"],"at":"2030-01-01T01:00:00+01:00"}`)
		name, tags, midnight := client.FieldOf("d", "/name"), client.FieldOf("d", "/tags"), time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
		for want, compares := range map[bool][]client.Compare{
			true:  {name.In([]string{"bob", "anna"}), name.HasPrefix("an"), tags.Contains("red"), client.FieldOf("d", "/at").In([]time.Time{midnight})},
			false: {name.In([]string(nil)), name.HasPrefix("nn"), name.Contains("anna")},
		} {
			for i, compare := range compares {
				res, err := c.Txn().If(compare).Commit(t.Context())
				require.NoError(t, err)
				require.Equal(t, want, res.Succeeded, "comparison %d", i)
			}
		}
	})
}

func TestOnCallReportsTheExaminedDocuments(t *testing.T) {
	alone(t, func(t *testing.T, cluster *trivettest.Cluster, c *client.Client) {
		putNumbered(t, c, 10)
		ctx, filter := t.Context(), client.Where("/other", "is_not_null")
		require.NoError(t, c.DeclareIndex(ctx, "n", client.IndexSpec{Prefix: "d/", Fields: []client.IndexField{{Field: "/n", Type: client.IndexDecimal}}}))
		var examined []uint64
		cfg := cluster.Config()
		cfg.OnCall = func(_ context.Context, call client.CallInfo) { examined = append(examined, call.Examined) }
		c = open(t, cfg)
		for _, err := range c.List(ctx, client.Prefix("d/"), filter) {
			require.NoError(t, err)
		}
		require.NoError(t, errorOfCall(c.Count(ctx, client.Prefix("d/"), filter)))
		require.NoError(t, errorOfCall(c.QueryPage(ctx, "n", client.Query{Where: filter.And("/n", "<", 4)})))
		require.NoError(t, errorOfCall(c.QueryPage(ctx, "n", client.Query{Where: filter, Count: true})))
		require.Len(t, examined, 4)
		require.Equal(t, []uint64{10, 10, 4}, examined[:3])
		require.GreaterOrEqual(t, examined[3], uint64(10))
	})
}

// Otherwise the client would ask for ever.
func TestFilteredReadFailsOnAnEmptyPageThatDoesNotAdvance(t *testing.T) {
	page := wire(&trivetpb.RangePage{Revision: 3, Next: "x", Last: []byte("a")})
	var requests atomic.Int64
	f := startFaulty(t, func(string, string) string {
		if requests.Add(1) > 50 {
			return raw("400 Bad Request", "Content-Length: 0", "") // ends a client that keeps asking
		}
		return raw("200 OK", fmt.Sprintf("Content-Type: %s\r\nContent-Length: %d", protobufType, len(page)), page)
	})
	c, filter := open(t, client.Config{Endpoints: []string{f.url}, DisableDiscovery: true}), client.Where("/a", "is_null")
	var listErr error
	for _, listErr = range c.List(within(t), client.All(), filter) {
	}
	require.ErrorContains(t, listErr, "empty page")
	require.ErrorContains(t, errorOfCall(c.QueryPage(within(t), "i", client.Query{Where: filter, Count: true, After: "x"})), "empty page")
}

func TestBulkCallsOfAViewReportTheirProgress(t *testing.T) {
	alone(t, func(t *testing.T, _ *trivettest.Cluster, c *client.Client) {
		putNumbered(t, c, 400)
		mustPut(t, c, "e", `{"n":1}`)
		ctx, docs := t.Context(), client.JSON[any](c, "d/")
		var progress []uint64
		n, err := docs.PatchAll(ctx, map[string]any{"seen": true}, client.Where("/n", ">", 0), client.OnProgress(func(n uint64) { progress = append(progress, n) }))
		require.NoError(t, err)
		require.EqualValues(t, 399, n)
		require.True(t, len(progress) > 1 && slices.IsSorted(progress) && slices.Max(progress) == n, progress)

		mustPut(t, c, "d/text", "no document")
		n, err = docs.PatchAll(ctx, map[string]any{"again": true})
		require.Equal(t, "d/text", requireError(t, err, client.NotApplied, client.ErrDocument).Key)
		require.NotZero(t, n)
		deleted, err := docs.DeleteAll(ctx, client.Where("/again", "==", true))
		require.NoError(t, err)
		require.Equal(t, n, deleted, "the count that comes with an error is exact")
	})
}
