package etcdcopy

import (
	"context"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// grant returns a new lease, with the keys.
func grant(t *testing.T, c *clientv3.Client, keys ...string) clientv3.LeaseID {
	t.Helper()
	lease, err := c.Grant(t.Context(), 600)
	require.NoError(t, err)
	for _, key := range keys {
		_, err := c.Put(t.Context(), key, "", clientv3.WithLease(lease.ID))
		require.NoError(t, err)
	}
	return lease.ID
}

// renewals notes the leases that are renewed once.
type renewals struct {
	clientv3.Lease
	mu  sync.Mutex
	ids []clientv3.LeaseID
}

func (r *renewals) KeepAliveOnce(ctx context.Context, id clientv3.LeaseID) (*clientv3.LeaseKeepAliveResponse, error) {
	r.mu.Lock()
	r.ids = append(r.ids, id)
	r.mu.Unlock()
	return r.Lease.KeepAliveOnce(ctx, id)
}

func TestLiveLeasesAreHandedOverWithTheirWholeTTL(t *testing.T) {
	for _, prefix := range []string{"", "k/"} {
		from, to := cluster(t), cluster(t)
		renewed := &renewals{Lease: to.Lease}
		to.Lease = renewed
		live, ended, keyless := grant(t, from, "k/live"), grant(t, from, "k/ended"), grant(t, from)
		c := &Copier{From: from, To: to, Prefix: prefix}
		require.NoError(t, c.Copy(t.Context(), func(_, _ int64) {}))
		_, err := from.Revoke(t.Context(), ended)
		require.NoError(t, err)
		require.NoError(t, c.HandOver(t.Context()))
		c.End()

		want := []clientv3.LeaseID{live}
		if prefix == "" {
			want = append(want, keyless)
		}
		all, err := to.Leases(t.Context())
		require.NoError(t, err)
		var have []clientv3.LeaseID
		for _, l := range all.Leases {
			have = append(have, l.ID)
		}
		require.ElementsMatch(t, want, have, prefix)
		require.ElementsMatch(t, want, renewed.ids, prefix)
	}
}

// lastSecond says of every lease what etcd says of one that has less than a second left.
type lastSecond struct{ clientv3.Lease }

func (l lastSecond) TimeToLive(ctx context.Context, id clientv3.LeaseID, options ...clientv3.LeaseOption) (*clientv3.LeaseTimeToLiveResponse, error) {
	r, err := l.Lease.TimeToLive(ctx, id, options...)
	if err == nil {
		r.TTL = 0
	}
	return r, err
}

// Its owner may still renew it.
func TestALeaseInItsLastSecondKeepsItsKeys(t *testing.T) {
	from, to := cluster(t), cluster(t)
	grant(t, from, "leader")
	from.Lease = lastSecond{from.Lease}
	c := &Copier{From: from, To: to}
	defer c.End()
	require.NoError(t, c.Copy(t.Context(), func(_, _ int64) {}))
	require.NoError(t, c.HandOver(t.Context()))
	require.Equal(t, contents(t, t.Context(), from), contents(t, t.Context(), to))
}
