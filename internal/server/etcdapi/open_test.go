package etcdapi

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/goleak"

	"trivet/internal/bufpool"
	"trivet/raftnode"
)

func TestMain(m *testing.M) {
	bufpool.Overwrite = true
	goleak.VerifyTestMain(m)
}

// served is a single-member cluster that serves the etcd API.
type served struct {
	api  *Server
	t    testing.TB
	node *raftnode.Node
	addr string
}

func serve(t testing.TB, cfg Config) *served {
	t.Helper()
	quiet := slog.New(slog.NewTextHandler(io.Discard, nil))
	peer, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	api, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	node, err := raftnode.Open(raftnode.Config{
		ID: "n1", DataDir: t.TempDir(), PeerListener: peer, InitialCluster: []raftnode.Peer{{ID: "n1", Addr: peer.Addr().String()}},
		AdvertiseEtcd: "http://" + api.Addr().String(), Logger: quiet,
	})
	require.NoError(t, err)
	if cfg.Logger == nil {
		cfg.Logger = quiet
	}
	s, err := New(node, cfg)
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(api) }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		require.NoError(t, s.Shutdown(ctx))
		require.NoError(t, <-ended)
		require.NoError(t, node.Close(ctx))
	})
	return &served{t: t, api: s, node: node, addr: api.Addr().String()}
}

// client returns an etcd client.
func (s *served) client(change func(*clientv3.Config)) *clientv3.Client {
	s.t.Helper()
	cfg := clientv3.Config{Endpoints: []string{s.addr}, DialTimeout: 10 * time.Second}
	if change != nil {
		change(&cfg)
	}
	c, err := clientv3.New(cfg)
	require.NoError(s.t, err)
	s.t.Cleanup(func() { c.Close() })
	return c
}

func withTLS(config *tls.Config) func(*clientv3.Config) {
	return func(c *clientv3.Config) { c.TLS, c.Endpoints = config, []string{"https://" + c.Endpoints[0]} }
}

// soon returns a context with a timeout for short operations.
func soon(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

var _ map[Server]bool // Server must stay comparable
