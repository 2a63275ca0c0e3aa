package etcdcopy

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"trivet/etcdapi"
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

// Nothing is missing after programs have written all the time, and leases have kept their ids.
func TestKeysAreCopiedWhileTheyChange(t *testing.T) {
	from, to := cluster(t), cluster(t)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	lease, err := from.Grant(ctx, 60)
	require.NoError(t, err)
	for i := range 500 {
		_, err := from.Put(ctx, fmt.Sprintf("k%03d", i), strings.Repeat("v", i))
		require.NoError(t, err)
	}
	_, err = from.Put(ctx, "leased", "1", clientv3.WithLease(lease.ID))
	require.NoError(t, err)
	_, err = from.Put(ctx, "empty", "")
	require.NoError(t, err)

	c := &Copier{From: from, To: to}
	var done int64
	require.NoError(t, c.Copy(ctx, func(copied, _ int64) {
		done = copied
		_, err := from.Put(ctx, "while/copying", fmt.Sprint(copied))
		require.NoError(t, err)
	}))
	require.EqualValues(t, 502, done)
	follow, end := context.WithCancel(ctx)
	followed := make(chan error, 1)
	go func() { followed <- c.Follow(follow) }()
	for i := range 200 {
		_, err := from.Txn(ctx).Then(clientv3.OpPut("again", fmt.Sprint(i)), clientv3.OpDelete(fmt.Sprintf("k%03d", i))).Commit()
		require.NoError(t, err)
	}
	require.Eventually(t, func() bool {
		behind, err := c.Behind(ctx)
		return err == nil && behind == 0
	}, 20*time.Second, 10*time.Millisecond)
	require.Equal(t, contents(t, ctx, from), contents(t, ctx, to))
	left, err := to.TimeToLive(ctx, lease.ID)
	require.NoError(t, err)
	require.EqualValues(t, 60, left.GrantedTTL)
	end()
	require.ErrorIs(t, <-followed, context.Canceled)
	c.End()
}

func TestAKeyThatIsTooLongIsNamed(t *testing.T) {
	from := cluster(t)
	for _, key := range []string{"a", "b" + strings.Repeat("x", 100)} {
		_, err := from.Put(t.Context(), key, "")
		require.NoError(t, err)
	}
	c := &Copier{From: from, To: cluster(t), MaxKeyBytes: 100}
	require.ErrorContains(t, c.Copy(t.Context(), func(_, _ int64) {}), `"b`+strings.Repeat("x", 63)+`" has 101 bytes, and may have 100`)
}
