package etcdcopy

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// countingKV sums the sizes of the requested ranges, which etcd traverses regardless of the limit.
type countingKV struct {
	clientv3.KV
	visited int
}

func (c *countingKV) Get(ctx context.Context, key string, opts ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	r, err := c.KV.Get(ctx, key, opts...)
	if err == nil {
		c.visited += int(r.Count)
	}
	return r, err
}

// putNumbered writes n keys in ascending order and returns them.
func putNumbered(t *testing.T, cluster *clientv3.Client, n int) (keys []string) {
	var puts []clientv3.Op
	for i := range n {
		keys = append(keys, fmt.Sprintf("k%04d", i))
		puts = append(puts, clientv3.OpPut(keys[i], ""))
	}
	for ops := range slices.Chunk(puts, maxBatchOps) {
		must(commit(t.Context(), cluster, ops))
	}
	return keys
}

func TestVerifyVisitsEachKeyOnce(t *testing.T) {
	c := newCopier(t)
	keys := putNumbered(t, c.From, 3*maxBatchOps)
	copyAll(t, c)
	from, to := &countingKV{KV: c.From.KV}, &countingKV{KV: c.To.KV}
	c.From.KV, c.To.KV = from, to
	must(c.Verify(t.Context(), 0))
	require.Equal(t, len(keys), from.visited)
	require.Equal(t, len(keys), to.visited)
}

func TestVerifyFindsChangesAroundPageBoundaries(t *testing.T) {
	c, ctx := newCopier(t), t.Context()
	keys := putNumbered(t, c.From, 3*maxBatchOps)
	copyAll(t, c)

	must(c.From.Delete(ctx, keys[0], clientv3.WithRange(keys[maxBatchOps]))) // the whole first page
	keys = keys[maxBatchOps:]
	require.Equal(t, len(keys), must(c.Verify(ctx, 0)).Keys)

	for _, key := range []string{"a", keys[maxBatchOps-1] + "\x00", keys[maxBatchOps] + "\x00", "z"} {
		must(c.From.Put(ctx, key, ""))
	}
	must(c.Verify(ctx, 0))
	requireMirror(t, c)
}
