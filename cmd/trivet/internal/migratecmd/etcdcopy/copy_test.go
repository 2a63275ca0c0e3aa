package etcdcopy

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"trivet/internal/server/etcdapi"
	"trivet/raftnode"
)

// cluster returns a client of a new cluster that serves etcd's API.
func cluster(t *testing.T) *clientv3.Client {
	t.Helper()
	quiet := slog.New(slog.NewTextHandler(io.Discard, nil))
	listen := func() net.Listener {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		return l
	}
	peer, api := listen(), listen()
	node, err := raftnode.Open(raftnode.Config{
		ID: "n1", DataDir: t.TempDir(), PeerListener: peer, InitialCluster: []raftnode.Peer{{ID: "n1", Addr: peer.Addr().String()}}, Logger: quiet,
	})
	require.NoError(t, err)
	s, err := etcdapi.New(node, etcdapi.Config{Logger: quiet})
	require.NoError(t, err)
	go s.Serve(api)
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{api.Addr().String()}, DialTimeout: 10 * time.Second, Logger: zap.NewNop()})
	require.NoError(t, err)
	t.Cleanup(func() {
		c.Close()
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		require.NoError(t, s.Shutdown(ctx))
		require.NoError(t, node.Close(ctx))
	})
	return c
}

// contents returns the keys with their values, and which of them have a lease.
func contents(t *testing.T, ctx context.Context, c *clientv3.Client) map[string]string {
	t.Helper()
	r, err := c.Get(ctx, "", clientv3.WithFromKey())
	require.NoError(t, err)
	all := map[string]string{}
	for _, kv := range r.Kvs {
		all[string(kv.Key)] = fmt.Sprintf("%x %s", kv.Lease, kv.Value)
	}
	return all
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newCopier(t *testing.T) *Copier {
	c := &Copier{From: cluster(t), To: cluster(t)}
	t.Cleanup(c.Close)
	return c
}

func copyAll(t *testing.T, c *Copier) {
	t.Helper()
	_, err := c.Copy(t.Context(), nil)
	require.NoError(t, err)
}

// requireMirror checks keys, values, leases and creation order.
func requireMirror(t *testing.T, c *Copier) {
	t.Helper()
	require.Equal(t, contents(t, t.Context(), c.From), contents(t, t.Context(), c.To))
	src := must(c.From.Get(t.Context(), "", clientv3.WithFromKey())).Kvs
	dst := must(c.To.Get(t.Context(), "", clientv3.WithFromKey())).Kvs
	for i := range src {
		for j := range src {
			if src[i].CreateRevision < src[j].CreateRevision {
				require.Less(t, dst[i].CreateRevision, dst[j].CreateRevision, "%s is older than %s", src[i].Key, src[j].Key)
			}
		}
	}
}

// followAll runs Follow until the source's current changes have been copied.
func followAll(t *testing.T, c *Copier) {
	t.Helper()
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	next := must(c.To.Get(ctx, "end")).Header.Revision + 1
	marker := fmt.Sprint("end/", next)
	must(c.From.Put(ctx, marker, ""))
	go func() {
		<-c.To.Watch(ctx, marker, clientv3.WithRev(next))
		stop()
	}()
	require.NoError(t, c.Follow(ctx))
}

func TestEveryCopyStepKeepsValuesLeasesAndCreationOrder(t *testing.T) {
	for seed, name := range []string{"etcd API", "failing batches"} {
		t.Run(name, func(t *testing.T) {
			c, ctx, random := newCopier(t), t.Context(), rand.New(rand.NewPCG(uint64(seed), 0))
			if name == "failing batches" {
				c.PutOrdered = func(ctx context.Context, kvs []*mvccpb.KeyValue) error {
					must(c.To.Put(ctx, string(kvs[len(kvs)-1].Key), "out of order"))
					return io.ErrUnexpectedEOF
				}
			}
			leases := []clientv3.LeaseID{clientv3.NoLease, grant(t, c.From), grant(t, c.From)}
			churn := func(txns int) {
				for range txns {
					var ops []clientv3.Op
					for _, k := range random.Perm(250)[:1+random.IntN(8)] {
						op := clientv3.OpPut(fmt.Sprint(k), strings.Repeat("v", random.IntN(3)), clientv3.WithLease(leases[random.IntN(3)]))
						if random.IntN(4) == 0 {
							op = clientv3.OpDelete(fmt.Sprint(k))
						}
						ops = append(ops, op)
					}
					must(commit(ctx, c.From, ops))
				}
			}
			churn(100)
			batches := 0
			must(c.Copy(ctx, func(_, _ int) { batches++; churn(60) }))
			require.Greater(t, batches, 1)
			followAll(t, c)
			requireMirror(t, c)

			churn(60) // changes that no watch delivers
			summary := must(c.Verify(ctx, 0))
			requireMirror(t, c)
			require.Equal(t, Summary{Revision: must(c.SourceRevision(ctx)), Keys: len(contents(t, ctx, c.From))}, summary)

			churn(30)
			must(c.From.Compact(ctx, must(c.SourceRevision(ctx))))
			followAll(t, c)
			requireMirror(t, c)
		})
	}
}

func TestMergeRecreatesExistingKeysInTheSourceCreationOrder(t *testing.T) {
	c, ctx := newCopier(t), t.Context()
	c.Merge = true
	for _, key := range []string{"later", "oldest", "waiter", "holder"} {
		must(c.To.Put(ctx, key, ""))
	}
	for _, key := range []string{"oldest", "holder", "waiter"} {
		must(c.From.Put(ctx, key, ""))
	}
	summary := must(c.Copy(ctx, func(_, total int) { require.Equal(t, 1, total, "only the waiter is out of order") }))
	require.Equal(t, 1, summary.Extra)
	must(c.From.Put(ctx, "later", ""))
	followAll(t, c)
	requireMirror(t, c)

	c.CreateAfter = must(c.To.Get(ctx, "oldest")).Header.Revision
	copyAll(t, c)
	requireMirror(t, c)
	require.Greater(t, must(c.To.Get(ctx, "oldest")).Kvs[0].CreateRevision, c.CreateAfter)
}

func TestVerifyReportsOtherWritersToTheDestination(t *testing.T) {
	c, ctx := newCopier(t), t.Context()
	must(c.From.Put(ctx, "k", "v"))
	for _, op := range []clientv3.Op{
		clientv3.OpPut("k", "w"),
		clientv3.OpPut("k", "v", clientv3.WithLease(grant(t, c.To))),
		clientv3.OpDelete("k"),
		clientv3.OpPut("other", ""),
	} {
		copyAll(t, c)
		must(c.To.Do(ctx, op))
		before := contents(t, ctx, c.To)
		_, err := c.Verify(ctx, 0)
		require.ErrorIs(t, err, ErrDiverged)
		require.Equal(t, before, contents(t, ctx, c.To))
	}
}

// beforeGet calls a function before each read.
type beforeGet struct {
	clientv3.KV
	hook func()
}

func (b *beforeGet) Get(ctx context.Context, key string, opts ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	b.hook()
	return b.KV.Get(ctx, key, opts...)
}

func TestVerifyToleratesExpiriesButNotWritesUnderThePrefix(t *testing.T) {
	c, ctx := newCopier(t), t.Context()
	c.Prefix = "in/"
	var leases []clientv3.LeaseID
	for i := range 2 * maxPasses {
		leases = append(leases, grant(t, c.From, fmt.Sprint("in/", i)))
	}
	copyAll(t, c)
	comparing, n := &beforeGet{KV: c.To.KV}, 0
	c.To.KV = comparing

	comparing.hook = func() {
		n++
		must(c.From.Put(ctx, "out", ""))
		must(c.From.Revoke(ctx, leases[n]))
	}
	_, err := c.Verify(ctx, 0)
	require.NoError(t, err)

	must(c.From.Put(ctx, "in/counter", ""))
	comparing.hook = func() {
		n++
		must(c.From.Put(ctx, "in/counter", fmt.Sprint(n)))
	}
	_, err = c.Verify(ctx, 0)
	require.ErrorIs(t, err, ErrSourceBusy)
}

func TestOversizedKeyFailsBeforeAnyKeyIsWritten(t *testing.T) {
	c := newCopier(t)
	c.MaxKeyBytes = 100
	for _, key := range []string{"a", "b" + strings.Repeat("x", 100)} {
		must(c.From.Put(t.Context(), key, ""))
	}
	_, err := c.Copy(t.Context(), nil)
	require.ErrorContains(t, err, `"b`+strings.Repeat("x", 63)+`" is 101 bytes long, but the limit is 100`)
	require.Empty(t, contents(t, t.Context(), c.To))
}
