package etcdapi

import (
	"context"
	"net"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"trivet/client"
	"trivet/httpapi"
)

// Callers of etcd's API choose ids of 64 bits. Trivet's own API and client work with those leases too.
func TestLargeEtcdLeaseIDsWorkInTheHTTPAPI(t *testing.T) {
	t.Parallel()
	s, ctx := serve(t, Config{}), soon(t)
	api, err := httpapi.New(s.node, httpapi.Config{})
	require.NoError(t, err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go func() { _ = api.Serve(l) }()
	t.Cleanup(func() { require.NoError(t, api.Shutdown(context.Background())) })
	c, err := client.Open(ctx, client.Config{Endpoints: []string{"http://" + l.Addr().String()}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })

	leases := pb.NewLeaseClient(s.client(nil).ActiveConnection())
	for _, granted := range []int64{1 << 53, 0x694d77aa9e38260f, -2} {
		_, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: granted, TTL: 600})
		require.NoError(t, err)
		id, name := uint64(granted), strconv.FormatInt(granted, 10)

		// With an idempotency key a put has the lease in its query, and a txn in JSON.
		_, err = c.Put(ctx, "batched", nil, client.WithLease(id))
		require.NoError(t, err)
		_, err = c.Put(ctx, "alone", nil, client.WithLease(id), client.WithIdempotencyKey("put"+name))
		require.NoError(t, err)
		done, err := c.Txn().If(client.LeaseOf("alone").Equal(id)).Then(client.OpPut("in a txn", nil, client.WithLease(id))).
			Commit(ctx, client.WithIdempotencyKey("txn"+name))
		require.NoError(t, err)
		require.True(t, done.Succeeded)

		kept, err := c.LeaseKeepAlive(ctx, id)
		require.NoError(t, err)
		require.Equal(t, id, kept.ID)
		revoked, err := c.LeaseRevoke(ctx, id)
		require.NoError(t, err)
		require.EqualValues(t, 3, revoked.Deleted)
	}
}
