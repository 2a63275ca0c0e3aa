package etcdapi

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"trivet/internal/trivetpb"
)

// These tests use etcd's real client, because redirects depend on what it retries, and how often.

// goClient connects etcd's client to servers, which accept writes from then on.
func goClient(t *testing.T, servers ...*virtualServer) *clientv3.Client {
	cfg := clientv3.Config{Token: servers[0].token, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			return servers[address[0]-'a'].listener.DialContext(ctx, "", "")
		}),
	}}
	for i, v := range servers {
		v.member.commits.Store(true)
		cfg.Endpoints = append(cfg.Endpoints, string(rune('a'+i))+":2379")
	}
	c, err := clientv3.New(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	c.ActiveConnection().Connect()
	synctest.Wait()
	return c
}

func (v *virtualServer) isolate() {
	v.member.cutOff.Store(true)
	time.Sleep(2 * time.Second)
}

func TestEtcdGoClientFailsOverFromAnIsolatedMember(t *testing.T) {
	withVirtualServer(t, bothTransports, func(t *testing.T, v *virtualServer) {
		c := goClient(t, v, newVirtualServer(t, false))
		v.isolate()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for version := range int64(3) {
			lease, err := c.Grant(ctx, 60)
			require.NoError(t, err)
			_, err = c.KeepAliveOnce(ctx, lease.ID)
			require.NoError(t, err)
			_, err = c.Put(ctx, "k", "v")
			require.NoError(t, err)
			got, err := c.Get(ctx, "k")
			require.NoError(t, err)
			require.Equal(t, version+1, got.Kvs[0].Version)
		}
		v.member.cutOff.Store(false)
		time.Sleep(time.Minute)
		require.False(t, v.exists("k"))
	})
}

func TestCallsSucceedIfTheLeaderReturnsBeforeTheirDeadline(t *testing.T) {
	withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
		c := goClient(t, v)
		for _, kv := range []pb.KVClient{clientv3.RetryKVClient(c), pb.NewKVClient(v.conn)} { // the second never retries
			for _, timeout := range []time.Duration{time.Second, requestTimeout, time.Minute} {
				v.isolate()
				time.AfterFunc(min(timeout, requestTimeout)-150*time.Millisecond, func() { v.member.cutOff.Store(false) })
				ctx, cancel := context.WithTimeout(v.ctx, timeout)
				_, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("k")})
				cancel()
				require.NoError(t, err, timeout)
			}
		}
		v.isolate()
		_, err := c.Get(t.Context(), "k", clientv3.WithSerializable())
		require.NoError(t, err)
		_, err = c.Put(t.Context(), "k", "v")
		require.ErrorIs(t, err, rpctypes.ErrNoLeader)
	})
}

func TestOnlyUnappliedWritesAreRetried(t *testing.T) {
	withVirtualServer(t, securedOnly, func(t *testing.T, v *virtualServer) {
		c := goClient(t, v)
		for _, code := range []trivetpb.Code{trivetpb.Code_NO_LEADER, trivetpb.Code_TIMEOUT, trivetpb.Code_DRAINING} {
			v.member.failNext.Store(&trivetpb.Problem{Code: code, Unknown: true})
			_, err := c.Put(t.Context(), "k", "v")
			require.Error(t, err, code)
			require.NotErrorIs(t, err, rpctypes.ErrNoLeader)
		}
		v.member.failNext.Store(&trivetpb.Problem{Code: trivetpb.Code_NO_LEADER})
		_, err := c.Put(t.Context(), "k", "v")
		require.NoError(t, err)
	})
}
